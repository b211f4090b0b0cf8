package mtls

import (
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// ErrRevoked means that a certificate, or a CA in its chain, is on a certificate revocation list
// (CRL).
var ErrRevoked = errors.New("is revoked")

// crl is one list. Its signer may be an intermediate CA that only peers present, so it is verified
// against each peer's chain. It is immutable.
type crl struct {
	*x509.RevocationList
	serials map[string]bool
}

func newCRL(list *x509.RevocationList) crl {
	l := crl{list, map[string]bool{}}
	for _, entry := range list.RevokedCertificateEntries {
		l.serials[entry.SerialNumber.Text(16)] = true
	}
	return l
}

func (l crl) signedBy(issuer *x509.Certificate) bool {
	return string(issuer.RawSubject) == string(l.RawIssuer) && l.CheckSignatureFrom(issuer) == nil
}

// revokes reports whether l is a list of the issuer, and has the certificate.
func (l crl) revokes(c, issuer *x509.Certificate) bool {
	return l.serials[c.SerialNumber.Text(16)] && l.signedBy(issuer)
}

// olderThan orders the lists of one CA.
func (l crl) olderThan(other crl) bool {
	if l.Number != nil && other.Number != nil {
		return l.Number.Cmp(other.Number) < 0
	}
	return l.ThisUpdate.Before(other.ThisUpdate)
}

// statedCA identifies the CA that l names. The name alone would not do: all CAs of an [Authority]
// have the same one.
func (l crl) statedCA() string { return string(l.RawIssuer) + string(l.AuthorityKeyId) }

// ca identifies the signer of l: by its key if it is one of the issuers, and otherwise as stated.
func (l crl) ca(issuers []*x509.Certificate) (id string, known bool) {
	if i := slices.IndexFunc(issuers, l.signedBy); i >= 0 {
		return string(issuers[i].RawSubjectPublicKeyInfo), true
	}
	return l.statedCA(), false
}

// crlFile is where a process reads its lists.
type crlFile struct {
	path      string
	isImplied bool // no setting names it, so it may be missing
}

// crlFileOf returns the file that a setting names, or else [AuthorityCRL] beside the CA file.
func crlFileOf(f Files, setting string) crlFile {
	if setting != "" {
		return crlFile{path: setting}
	}
	return crlFile{path: filepath.Join(filepath.Dir(f.CA), AuthorityCRL), isImplied: true}
}

// unusable returns the error for a file without a usable list. Even an implied file is not ignored,
// because it may be a damaged copy of the real list.
func (f crlFile) unusable(cause error) error {
	if f.isImplied {
		cause = fmt.Errorf("%w; berth reads this file because it is beside the CA file: replace it, or move it away", cause)
	}
	return &FileError{"CRL", f.path, cause}
}

// revocations holds the contents of a CRL file. It is immutable.
type revocations struct {
	lists      []crl     // those of the file, and the retained ones
	digest     string    // of the lists
	summary    string    // of their entries
	nextUpdate time.Time // the earliest of the file's lists, or zero if none states one
	unknownCA  error     // reports lists that no known CA has signed
	retained   error     // reports entries that only an earlier file had
}

// noRevocations stands for a process without a CRL file.
var noRevocations = &revocations{summary: "none"}

// loadRevocations reads a CRL file. It fails unless one of the issuers has signed one of the lists,
// or the file is optional and missing. Its error is a [*FileError].
//
// It also keeps the entries of previous, unless the file has a newer list of their CA. Otherwise an
// old copy of the file, or its removal, would silently let revoked certificates back in.
func loadRevocations(file crlFile, issuers []*x509.Certificate, previous *revocations) (*revocations, error) {
	lists, err := readCRLs(file.path)
	isAbsent := file.isImplied && errors.Is(err, fs.ErrNotExist)
	if err != nil && !isAbsent {
		return nil, file.unusable(err)
	}
	r, signed := &revocations{}, 0
	for n, list := range lists {
		l := newCRL(list)
		r.lists = append(r.lists, l)
		if slices.ContainsFunc(issuers, l.signedBy) {
			signed++
		} else {
			err = fmt.Errorf("no CA in the CA file has signed list %d of %d, from %q: "+
				"add that CA if it is in use, or else remove the list", n+1, len(lists), list.Issuer)
			r.unknownCA = &FileError{"CRL", file.path, err}
		}
		if next := list.NextUpdate; !next.IsZero() && (r.nextUpdate.IsZero() || next.Before(r.nextUpdate)) {
			r.nextUpdate = next
		}
	}
	if signed == 0 && !isAbsent {
		return nil, file.unusable(err)
	}
	kept, missing := retain(previous.lists, r.lists, issuers)
	r.lists = append(r.lists, kept...)
	if missing > 0 {
		r.retained = &FileError{"CRL", file.path, fmt.Errorf(
			"the file lacks %d of the earlier revocations, and has no newer list of their CA; "+
				"they stay in force only until a restart: install the newest list", missing)}
	}
	r.digest, r.summary = summarizeLists(r.lists)
	return r, nil
}

// summarizeLists returns a digest of the lists, and a summary of their entries.
func summarizeLists(lists []crl) (digest, summary string) {
	if len(lists) == 0 {
		return noRevocations.digest, noRevocations.summary
	}
	var signatures, entries []string
	for _, l := range lists {
		signatures = append(signatures, string(l.Signature))
		for serial := range l.serials {
			entries = append(entries, l.statedCA()+serial)
		}
	}
	return summarize(signatures, "lists"), summarize(entries, "revoked")
}

// groupByCA returns the lists by the result of [crl.ca].
func groupByCA(lists []crl, issuers []*x509.Certificate) map[string][]crl {
	byCA := map[string][]crl{}
	for _, l := range lists {
		ca, _ := l.ca(issuers)
		byCA[ca] = append(byCA[ca], l)
	}
	return byCA
}

// retain returns the previous lists with entries that the next ones lack, and the number of such
// entries. It skips a list if next has a newer one, or if its CA is in neither issuers nor next.
func retain(previous, next []crl, issuers []*x509.Certificate) (kept []crl, entries int) {
	byCA := groupByCA(next, issuers)
	missing := map[string]bool{}
	for _, old := range previous {
		ca, known := old.ca(issuers)
		removed := !known && len(byCA[ca]) == 0
		if removed || slices.ContainsFunc(byCA[ca], old.olderThan) {
			continue
		}
		needed := false
		for serial := range old.serials {
			if !slices.ContainsFunc(byCA[ca], func(l crl) bool { return l.serials[serial] }) {
				missing[ca+serial] = true
				needed = true
			}
		}
		if needed {
			kept = append(kept, old)
		}
	}
	return kept, len(missing)
}

// droppedSince returns the serial numbers that previous revokes and r does not, in order.
func (r *revocations) droppedSince(previous *revocations, issuers []*x509.Certificate) (serials []string) {
	if r.digest == previous.digest {
		return nil
	}
	byCA := groupByCA(r.lists, issuers)
	for _, old := range previous.lists {
		ca, _ := old.ca(issuers)
		for _, entry := range old.RevokedCertificateEntries {
			if !slices.ContainsFunc(byCA[ca], func(l crl) bool { return l.serials[entry.SerialNumber.Text(16)] }) {
				serials = append(serials, fmt.Sprintf("%X", entry.SerialNumber.Bytes()))
			}
		}
	}
	slices.Sort(serials)
	return slices.Compact(serials)
}

// check returns an error that wraps [ErrRevoked] if a certificate in a verified chain is revoked.
// Its prefix makes [Failed] report it.
func (r *revocations) check(chain []*x509.Certificate, adopted []crl) error {
	for i, c := range chain[:len(chain)-1] {
		if r.has(c, chain[i+1], adopted) {
			return fmt.Errorf("tls: the certificate %q with the serial number %X %w", c.Subject, c.SerialNumber.Bytes(), ErrRevoked)
		}
	}
	return nil
}

// has reports whether the issuer has revoked a certificate. An adopted list counts unless r has a
// newer one, so that a server with an old file cannot keep a lifted revocation in force.
func (r *revocations) has(c, issuer *x509.Certificate, adopted []crl) bool {
	for _, l := range adopted {
		supersedes := func(own crl) bool { return l.olderThan(own) && own.signedBy(issuer) }
		if l.revokes(c, issuer) && !slices.ContainsFunc(r.lists, supersedes) {
			return true
		}
	}
	return slices.ContainsFunc(r.lists, func(l crl) bool { return l.revokes(c, issuer) })
}

// incomplete returns why the lists may lack revocations, or nil. An outdated list stays in force:
// rejecting every peer would turn a late job into an outage.
func (r *revocations) incomplete() error {
	if !r.nextUpdate.IsZero() && time.Now().After(r.nextUpdate) {
		return errors.Join(r.unknownCA, r.retained, fmt.Errorf("a newer CRL was due at %s", r.nextUpdate.Format(time.RFC3339)))
	}
	return errors.Join(r.unknownCA, r.retained)
}

// readCRLs reads one list in DER, or any number in PEM. It fails if it cannot read all of them.
func readCRLs(path string) ([]*x509.RevocationList, error) {
	raw, err := readLimited(path)
	if err != nil {
		return nil, err
	}
	if rest, err := asn1.Unmarshal(raw, new(asn1.RawValue)); err == nil && raw[0] == derSequence && raw[1] > 0x80 {
		if len(rest) > 0 {
			return nil, errors.New("more data follows the DER list: convert several lists to PEM with openssl crl before you join them")
		}
		list, err := parseCRL(raw)
		return []*x509.RevocationList{list}, err
	}
	text, err := cleanPEM(raw)
	if err != nil {
		return nil, errors.New("the file is empty, truncated, or neither PEM nor DER")
	}
	const begin, end = "\n-----BEGIN X509 CRL-----", "-----END X509 CRL"
	blocks := strings.Split("\n"+string(text), begin)[1:]
	switch {
	case strings.Count(string(text), end) > len(blocks):
		return nil, errors.New("a list does not start with a line -----BEGIN X509 CRL-----")
	case len(blocks) == 0:
		return nil, errors.New("the file contains no PEM block of type X509 CRL")
	}
	lists := make([]*x509.RevocationList, len(blocks))
	for i, s := range blocks {
		err := errors.New("the PEM block is truncated or corrupt")
		if block, _ := pem.Decode([]byte(begin + s)); block != nil && block.Type == crlBlock {
			lists[i], err = parseCRL(block.Bytes)
		}
		if err != nil {
			return nil, fmt.Errorf("cannot read list %d of %d: %w", i+1, len(blocks), err)
		}
	}
	return lists, nil
}

const (
	crlBlock    = "X509 CRL"
	derSequence = 0x30
)

var (
	oidDeltaCRL          = asn1.ObjectIdentifier{2, 5, 29, 27}
	oidCertificateIssuer = asn1.ObjectIdentifier{2, 5, 29, 29}
)

// parseCRL parses a list. It rejects the two types whose entries mean something other than "this
// certificate of the list's issuer is revoked".
func parseCRL(der []byte) (*x509.RevocationList, error) {
	list, err := x509.ParseRevocationList(der)
	if err != nil && strings.Contains(err.Error(), "crl version") { // crypto/x509 exports no error for this
		return nil, fmt.Errorf("%w: the list must have version 2; with openssl ca, set crlnumber", err)
	}
	if err != nil {
		return nil, err
	}
	for _, e := range list.Extensions {
		if e.Id.Equal(oidDeltaCRL) {
			return nil, errors.New("delta CRLs are not supported: use the complete list")
		}
	}
	for _, entry := range list.RevokedCertificateEntries {
		for _, e := range entry.Extensions {
			if e.Id.Equal(oidCertificateIssuer) {
				return nil, errors.New("indirect CRLs are not supported: use a list from each CA")
			}
		}
	}
	return list, nil
}

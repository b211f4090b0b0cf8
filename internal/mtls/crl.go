package mtls

import (
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"
)

// ErrRevoked means that a certificate, or a CA in its chain, is on a certificate revocation list
// (CRL).
var ErrRevoked = errors.New("is revoked")

// revocations holds the contents of a CRL file. It is immutable.
type revocations struct {
	revoked    map[revocationKey]crlVersion // with the version of the list that has the entry
	unverified []unverifiedList
	summary    string    // of revoked and unverified
	nextUpdate time.Time // the earliest of the lists, or zero if none states one
	unknownCA  error     // reports lists that no known CA has signed
	retained   error     // reports entries that only an earlier file had
}

// unverifiedList is a list that no known CA has signed. Its signer may be an intermediate CA that
// only peers present, so the list is verified against each peer's chain.
type unverifiedList struct {
	list    *x509.RevocationList
	serials map[string]bool
}

func newUnverifiedList(list *x509.RevocationList) unverifiedList {
	u := unverifiedList{list, map[string]bool{}}
	for _, entry := range list.RevokedCertificateEntries {
		u.serials[entry.SerialNumber.Text(16)] = true
	}
	return u
}

func signedBy(list *x509.RevocationList, issuer *x509.Certificate) bool {
	return string(issuer.RawSubject) == string(list.RawIssuer) && list.CheckSignatureFrom(issuer) == nil
}

// crlVersion orders the lists of one CA.
type crlVersion struct {
	number *big.Int // nil if the list has none
	issued time.Time
}

func (v crlVersion) after(w crlVersion) bool {
	if v.number != nil && w.number != nil {
		return v.number.Cmp(w.number) > 0
	}
	return v.issued.After(w.issued)
}

// revocationKey identifies a certificate by its issuer's key and its serial number. The issuer's
// name would not do: all CAs of an [Authority] have the same one.
type revocationKey struct{ issuerKey, serial string }

func keyOf(issuer *x509.Certificate, serial *big.Int) revocationKey {
	return revocationKey{string(issuer.RawSubjectPublicKeyInfo), serial.Text(16)}
}

// loadRevocations reads a CRL file. It fails unless one of the issuers has signed one of the lists.
// Its error is a [*FileError].
//
// It also keeps the entries of previous, which may be nil, unless the file has a newer list of their
// CA. Otherwise an old copy of the file would silently let revoked certificates back in.
func loadRevocations(path string, issuers []*x509.Certificate, previous *revocations) (*revocations, error) {
	lists, err := readCRLs(path)
	if err != nil {
		return nil, &FileError{"CRL", path, err}
	}
	r, signed := &revocations{revoked: map[revocationKey]crlVersion{}}, 0
	versions := map[string][]crlVersion{} // by the key of each issuer
	for _, c := range issuers {
		versions[string(c.RawSubjectPublicKeyInfo)] = nil
	}
	for n, list := range lists {
		i := slices.IndexFunc(issuers, func(c *x509.Certificate) bool { return signedBy(list, c) })
		if i < 0 {
			r.unverified = append(r.unverified, newUnverifiedList(list))
			r.unknownCA = &FileError{"CRL", path, fmt.Errorf("no CA in the CA file has signed list %d of %d, from %q: add that CA if it is in use, or else remove the list", n+1, len(lists), list.Issuer)}
			continue
		}
		signed++
		issuer, version := string(issuers[i].RawSubjectPublicKeyInfo), crlVersion{list.Number, list.ThisUpdate}
		versions[issuer] = append(versions[issuer], version)
		for _, entry := range list.RevokedCertificateEntries {
			r.revoked[keyOf(issuers[i], entry.SerialNumber)] = version
		}
		if next := list.NextUpdate; !next.IsZero() && (r.nextUpdate.IsZero() || next.Before(r.nextUpdate)) {
			r.nextUpdate = next
		}
	}
	if signed == 0 {
		return nil, r.unknownCA
	}
	if n := r.retain(previous, versions); n > 0 {
		r.retained = &FileError{"CRL", path, fmt.Errorf("the file lacks %d of the earlier revocations, and has no newer list of their CA; they stay in force only until a restart: install the newest list", n)}
	}
	var entries []string
	for key := range r.revoked {
		entries = append(entries, key.issuerKey+key.serial)
	}
	for _, u := range r.unverified {
		for serial := range u.serials {
			entries = append(entries, string(u.list.Signature)+serial)
		}
	}
	r.summary = summarize(entries, "revoked")
	return r, nil
}

// retain adds the missing entries of previous whose issuer is in versions, but with no newer list.
// It returns their number.
func (r *revocations) retain(previous *revocations, versions map[string][]crlVersion) (n int) {
	if previous == nil {
		return 0
	}
	for key, old := range previous.revoked {
		_, listed := r.revoked[key]
		current, trusted := versions[key.issuerKey]
		if !listed && trusted && !slices.ContainsFunc(current, func(v crlVersion) bool { return v.after(old) }) {
			r.revoked[key] = old
			n++
		}
	}
	return n
}

// check returns an error that wraps [ErrRevoked] if a certificate in a verified chain is revoked.
// Its prefix makes [Failed] report it.
func (r *revocations) check(chain []*x509.Certificate) error {
	for i, c := range chain[:len(chain)-1] {
		if r.has(chain[i+1], c.SerialNumber) {
			return fmt.Errorf("tls: the certificate %q with the serial number %X %w", c.Subject, c.SerialNumber.Bytes(), ErrRevoked)
		}
	}
	return nil
}

// has reports whether the issuer has revoked the serial number.
func (r *revocations) has(issuer *x509.Certificate, serial *big.Int) bool {
	key := keyOf(issuer, serial)
	if _, ok := r.revoked[key]; ok {
		return true
	}
	return slices.ContainsFunc(r.unverified, func(u unverifiedList) bool {
		return u.serials[key.serial] && signedBy(u.list, issuer)
	})
}

// incomplete returns why the lists may lack revocations, or nil. An outdated list stays in force:
// rejecting every peer would turn a late job into an outage.
func (r *revocations) incomplete() error {
	switch {
	case r == nil:
		return nil
	case !r.nextUpdate.IsZero() && time.Now().After(r.nextUpdate):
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
		return nil, errors.New("the file is empty, truncated, or neither PEM nor DER; berth certs revoke --refresh writes a list")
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

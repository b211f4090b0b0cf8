package mtls

import (
	"cmp"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/placement/certid"
)

const (
	// AuthorityCRL is the name of an [Authority]'s certificate revocation list in its directory.
	AuthorityCRL = "ca.crl"
	// issuedDir holds a copy of each certificate, because a renewal replaces NAME.crt while the
	// previous certificate stays valid.
	issuedDir = "issued"
	// crlLockTimeout is how long Revoke waits for another process.
	crlLockTimeout = 5 * time.Second
)

var (
	// ErrNoCRL means that an [Authority] has neither a list nor a record of one. Early versions of
	// berth created such CAs, and only the CA's owner knows whether it has had a list since.
	ErrNoCRL = errors.New("a new list would lift any earlier revocations")
	// ErrCRLLost means that the last list of an [Authority] is not in its directory.
	ErrCRLLost = errors.New("a new list would lift earlier revocations")
)

// ReadCertificate returns the first certificate in a PEM file.
func ReadCertificate(path string) (*x509.Certificate, error) {
	text, err := readPEM(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	list, err := parseCertificates(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return list[0], nil
}

// Signed reports whether a has issued c.
func (a *Authority) Signed(c *x509.Certificate) bool { return c.CheckSignatureFrom(a.pair.Leaf) == nil }

// archive keeps a copy of the certificate in a file, if it exists and a has issued it.
func (a *Authority) archive(path string) error {
	c, err := ReadCertificate(path)
	if err != nil || !a.Signed(c) {
		return nil
	}
	dir := filepath.Join(a.dir, issuedDir)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	name := fmt.Sprintf("%X.crt", c.SerialNumber.Bytes())
	_, err = writePEM(filepath.Join(dir, name), "CERTIFICATE", c.Raw, 0o644, false)
	return err
}

// Issued returns the certificates that a has issued under a name: the one in NAME.crt, which may be
// nil, and the others, including expired ones.
func (a *Authority) Issued(name string) (current *x509.Certificate, others []*x509.Certificate, err error) {
	current, err = ReadCertificate(filepath.Join(a.dir, name+".crt"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	}
	if current != nil && !a.Signed(current) {
		current = nil
	}
	entries, err := os.ReadDir(filepath.Join(a.dir, issuedDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".crt" || e.Name()[0] == '.' {
			continue
		}
		c, err := ReadCertificate(filepath.Join(a.dir, issuedDir, e.Name()))
		if err != nil {
			return nil, nil, err
		}
		if c.Subject.CommonName == name && !c.Equal(current) && a.Signed(c) {
			others = append(others, c)
		}
	}
	return current, others, nil
}

// Revoke adds serial numbers to the list in [AuthorityCRL], and returns the new list. It fails with
// [ErrNoCRL] or [ErrCRLLost] instead of writing a list that lacks earlier revocations.
func (a *Authority) Revoke(serials ...*big.Int) (*x509.RevocationList, error) {
	unlock, err := lockFile(a.crlPath() + ".lock")
	if err != nil {
		return nil, err
	}
	defer unlock()
	last, err := a.lastCRL()
	if err != nil {
		return nil, err
	}
	return a.writeCRL(successor(last.Number), withSerials(last.RevokedCertificateEntries, serials), nil)
}

// RevokeIn is like [Authority.Revoke] for a CA whose cluster has the given revocations. The new list has those
// too, so the list in [AuthorityCRL] may be old or missing. RevokeIn first passes the list to send, in DER, and
// writes it only if that succeeds.
func (a *Authority) RevokeIn(cluster Revocations, send func(der []byte) error, serials ...*big.Int) (*x509.RevocationList, error) {
	unlock, err := lockFile(a.crlPath() + ".lock")
	if err != nil {
		return nil, err
	}
	defer unlock()
	number, err := a.recordedCRLNumber()
	if err != nil {
		return nil, err
	}
	lists := cluster.parse()
	if own, err := a.readCRL(); err == nil {
		lists = append(lists, newCRL(own))
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var entries []x509.RevocationListEntry
	for _, l := range lists {
		if !l.signedBy(a.pair.Leaf) {
			continue
		}
		entries = append(entries, l.RevokedCertificateEntries...)
		if l.Number != nil && l.Number.Cmp(number) > 0 {
			number = l.Number
		}
	}
	serials = slices.Concat(serials, a.ownSerials(cluster.Certificates))
	return a.writeCRL(successor(number), withSerials(entries, serials), send)
}

// ownSerials returns the serial numbers of those certificates that a has issued.
func (a *Authority) ownSerials(certificates []certid.ID) []*big.Int {
	ownIssuer := issuerOf(a.pair.Leaf)
	var serials []*big.Int
	for _, id := range certificates {
		issuer, digits := id.Split()
		serial, isNumber := new(big.Int).SetString(digits, 16)
		if isNumber && issuer == ownIssuer {
			serials = append(serials, serial)
		}
	}
	return serials
}

func successor(number *big.Int) *big.Int { return new(big.Int).Add(number, big.NewInt(1)) }

// withSerials returns the entries and one for each further serial number, without duplicates.
func withSerials(entries []x509.RevocationListEntry, serials []*big.Int) []x509.RevocationListEntry {
	for _, serial := range serials {
		entries = append(entries, x509.RevocationListEntry{SerialNumber: serial, RevocationTime: time.Now()})
	}
	seen := map[string]bool{}
	return slices.DeleteFunc(entries, func(e x509.RevocationListEntry) bool {
		serial := e.SerialNumber.String()
		isDuplicate := seen[serial]
		seen[serial] = true
		return isDuplicate
	})
}

// IsIn reports whether the CA is among those in a PEM file.
func (a *Authority) IsIn(path string) bool {
	text, _ := readPEM(path)
	cas, _ := parseCertificates(text)
	isOwn := func(ca *x509.Certificate) bool { return issuerOf(ca) == issuerOf(a.pair.Leaf) }
	return slices.ContainsFunc(cas, isOwn)
}

// StartCRL writes the first, empty list if Revoke would fail with [ErrNoCRL]. It returns the list in
// [AuthorityCRL].
func (a *Authority) StartCRL() (*x509.RevocationList, error) {
	unlock, err := lockFile(a.crlPath() + ".lock")
	if err != nil {
		return nil, err
	}
	defer unlock()
	if last, err := a.lastCRL(); !errors.Is(err, ErrNoCRL) {
		return last, err
	}
	return a.writeCRL(big.NewInt(1), nil, nil)
}

func (a *Authority) crlPath() string { return filepath.Join(a.dir, AuthorityCRL) }

// crlNumberPath names the file with the number of the last list, which stays if the list is moved away.
// The name depends on the key, because a directory can get a new CA.
func (a *Authority) crlNumberPath() string {
	key := sha256.Sum256(a.pair.Leaf.RawSubjectPublicKeyInfo)
	return filepath.Join(a.dir, issuedDir, fmt.Sprintf("%X.crlnumber", key[:8]))
}

// recordedCRLNumber returns the number of the last list that a has recorded, or 0.
func (a *Authority) recordedCRLNumber() (*big.Int, error) {
	text, err := readLimited(a.crlNumberPath())
	if errors.Is(err, fs.ErrNotExist) {
		return new(big.Int), nil
	}
	if err != nil {
		return nil, err
	}
	number, ok := new(big.Int).SetString(strings.TrimSpace(string(text)), 10)
	if !ok {
		return nil, fmt.Errorf("%s holds no number: if %s is the newest list, delete that file", a.crlNumberPath(), AuthorityCRL)
	}
	return number, nil
}

// lastCRL returns the list in [AuthorityCRL], unless a has written a later one. Its Number is not nil.
func (a *Authority) lastCRL() (*x509.RevocationList, error) {
	path := a.crlPath()
	recorded, err := a.recordedCRLNumber()
	if err != nil {
		return nil, err
	}
	last, err := a.readCRL()
	isMissing := errors.Is(err, fs.ErrNotExist)
	switch {
	case isMissing && recorded.Sign() == 0:
		return nil, fmt.Errorf("%s is missing, and %w", path, ErrNoCRL)
	case isMissing:
		return nil, fmt.Errorf("%s is missing, and %w", path, ErrCRLLost)
	case err != nil:
		return nil, err
	}
	last.Number = cmp.Or(last.Number, new(big.Int))
	if last.Number.Cmp(recorded) < 0 {
		return nil, fmt.Errorf("%s is list number %v, but the CA has written number %v, so %w", path, last.Number, recorded, ErrCRLLost)
	}
	return last, nil
}

// readCRL returns the list in [AuthorityCRL], which a must have signed.
func (a *Authority) readCRL() (*x509.RevocationList, error) {
	path := a.crlPath()
	lists, err := readCRLs(path)
	switch {
	case err != nil:
		return nil, fmt.Errorf("cannot add to %s, which must be restored first: %w", path, err)
	case len(lists) > 1 || lists[0].CheckSignatureFrom(a.pair.Leaf) != nil:
		return nil, fmt.Errorf("cannot add to %s: it has a list of another CA, or several lists; move it away first", path)
	}
	return lists[0], nil
}

// writeCRL signs a list, passes it to send unless that is nil, and writes it. The list is valid for as long as
// the CA, so nothing has to renew it.
func (a *Authority) writeCRL(number *big.Int, entries []x509.RevocationListEntry, send func([]byte) error) (*x509.RevocationList, error) {
	list := &x509.RevocationList{
		Number:                    number,
		ThisUpdate:                time.Now().Add(-clockSkew),
		NextUpdate:                a.NotAfter(),
		RevokedCertificateEntries: entries,
	}
	signer := a.pair.PrivateKey.(crypto.Signer) // as tls.Certificate promises
	der, err := x509.CreateRevocationList(rand.Reader, list, a.pair.Leaf, signer)
	if err != nil {
		return nil, fmt.Errorf("the CA in %s cannot sign a CRL: %w", a.dir, err)
	}
	if send != nil {
		if err := send(der); err != nil {
			return nil, err
		}
	}
	if err := os.MkdirAll(filepath.Join(a.dir, issuedDir), 0o755); err != nil {
		return nil, err
	}
	// The list comes first: after a crash, a record that is ahead of it would refuse every revocation.
	if _, err := writePEM(a.crlPath(), crlBlock, der, 0o644, true); err != nil {
		return nil, err
	}
	_, err = writeFile(a.crlNumberPath(), fmt.Appendln(nil, number), 0o644, true)
	return list, err
}

// lockFile creates a file that no other process has, and returns the function that removes it.
// Without the lock, one of two concurrent revocations would be lost.
func lockFile(path string) (unlock func(), err error) {
	begin := time.Now()
	for {
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		switch {
		case err == nil:
			_ = f.Close()
			return func() { _ = os.Remove(path) }, nil
		case !errors.Is(err, fs.ErrExist):
			return nil, err
		case time.Since(begin) >= crlLockTimeout:
			return nil, fmt.Errorf("%s exists: if no other process is revoking a certificate, delete it", path)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

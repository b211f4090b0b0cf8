package mtls

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"time"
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
	_, err = writePEM(filepath.Join(dir, fmt.Sprintf("%X.crt", c.SerialNumber.Bytes())), "CERTIFICATE", c.Raw, 0o644, false)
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

// Revoke adds serial numbers to the list in [AuthorityCRL], which it creates if necessary, and
// returns the new list. The list is valid for as long as the CA. After an error it is unchanged.
func (a *Authority) Revoke(serials ...*big.Int) (*x509.RevocationList, error) {
	path := filepath.Join(a.dir, AuthorityCRL)
	unlock, err := lockFile(path + ".lock")
	if err != nil {
		return nil, err
	}
	defer unlock()
	now := time.Now()
	next := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: now.Add(-clockSkew), NextUpdate: a.NotAfter()}
	switch lists, err := readCRLs(path); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, fmt.Errorf("cannot add to %s, which must be restored or deleted first: %w", path, err)
	case len(lists) > 1 || lists[0].CheckSignatureFrom(a.pair.Leaf) != nil:
		return nil, fmt.Errorf("cannot add to %s: it has a list of another CA, or several lists; move it away first", path)
	default:
		next.RevokedCertificateEntries = lists[0].RevokedCertificateEntries
		if n := lists[0].Number; n != nil {
			next.Number.Add(next.Number, n)
		}
	}
	for _, serial := range serials {
		hasSerial := func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(serial) == 0 }
		if !slices.ContainsFunc(next.RevokedCertificateEntries, hasSerial) {
			entry := x509.RevocationListEntry{SerialNumber: serial, RevocationTime: now}
			next.RevokedCertificateEntries = append(next.RevokedCertificateEntries, entry)
		}
	}
	der, err := x509.CreateRevocationList(rand.Reader, next, a.pair.Leaf, a.pair.PrivateKey.(crypto.Signer)) // as tls.Certificate promises
	if err != nil {
		return nil, fmt.Errorf("the CA in %s cannot sign a CRL: %w", a.dir, err)
	}
	_, err = writePEM(path, crlBlock, der, 0o644, true)
	return next, err
}

// lockFile creates a file that no other process has, and returns the function that removes it.
// Without the lock, one of two concurrent revocations would be lost.
func lockFile(path string) (unlock func(), err error) {
	for begin := time.Now(); ; time.Sleep(20 * time.Millisecond) {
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
	}
}

package mtls

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/berth/berth/internal/role"
)

// The names of an [Authority]'s files in its directory.
const (
	AuthorityCert = "ca.crt"
	AuthorityKey  = "ca.key"
)

// authorityYears is the validity period of a CA certificate.
const authorityYears = 10

// Authority is a minimal certificate authority (CA) for users who have none of their own.
type Authority struct {
	dir  string
	pair tls.Certificate
}

// OpenAuthority loads the CA in dir. If there is none, it creates the directory, the CA and its empty
// revocation list, and created is true. If several callers race, one creates the CA and all of
// them load it.
func OpenAuthority(dir string) (a *Authority, created bool, err error) {
	cert, key := filepath.Join(dir, AuthorityCert), filepath.Join(dir, AuthorityKey)
	if _, statErr := os.Lstat(cert); errors.Is(statErr, fs.ErrNotExist) {
		created, err = makeAuthority(dir, cert, key)
	}
	var pair tls.Certificate
	if err == nil {
		pair, _, err = loadPair(cert, key)
	}
	if err != nil {
		return nil, false, fmt.Errorf("cannot load or create a CA in %s: %w", dir, err)
	}
	return &Authority{dir, pair}, created, nil
}

// LoadAuthority is like [OpenAuthority], but fails if dir has no CA.
func LoadAuthority(dir string) (*Authority, error) {
	pair, _, err := loadPair(filepath.Join(dir, AuthorityCert), filepath.Join(dir, AuthorityKey))
	if err != nil {
		return nil, fmt.Errorf("cannot load the CA in %s: %w", dir, err)
	}
	return &Authority{dir, pair}, nil
}

// makeAuthority writes the key first, then certifies whichever key is in the file. If callers race,
// the certificate of any of them therefore matches the key.
func makeAuthority(dir, certPath, keyPath string) (created bool, err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return false, err
	}
	_, own, err := newKey()
	if err != nil {
		return false, err
	}
	keyIsNew, err := writePEM(keyPath, "PRIVATE KEY", own, 0o600, false)
	if err != nil {
		return false, err
	}
	text, err := readPEM(keyPath)
	if err != nil {
		return false, fmt.Errorf("%s: %w", keyPath, err)
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return false, fmt.Errorf("no PEM private key in %s", keyPath)
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return false, err
	}
	now := time.Now()
	cert, err := sign(&x509.Certificate{
		Subject: pkix.Name{CommonName: "berth authority"}, NotBefore: now.Add(-clockSkew), NotAfter: now.AddDate(authorityYears, 0, 0),
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign, BasicConstraintsValid: true, IsCA: true,
	}, nil, key, key)
	if err != nil {
		return false, err
	}
	created, err = writePEM(certPath, "CERTIFICATE", cert, 0o644, false)
	if err != nil || !keyIsNew { // an older key may have signed a list
		return created, err
	}
	a, err := LoadAuthority(dir)
	if err == nil {
		_, err = a.StartCRL()
	}
	return created, err
}

// NotAfter returns the expiry of the CA certificate. All certificates that it signed become invalid
// then.
func (a *Authority) NotAfter() time.Time { return a.pair.Leaf.NotAfter }

// Profile is what a certificate states about its holder, apart from the name.
type Profile struct {
	// Hosts holds the DNS names and IP addresses of a server. Other holders have none.
	Hosts []string
	// Role may be [role.None]. Kinds limits the holder to those kinds, unless it is empty.
	Role  role.Role
	Kinds []string
}

func profileOf(cert *x509.Certificate) (p Profile) {
	p.Hosts = cert.DNSNames
	for _, ip := range cert.IPAddresses {
		p.Hosts = append(p.Hosts, ip.String())
	}
	p.Role, p.Kinds = role.Of(cert)
	return p
}

// clockSkew is how far a verifier's clock may lag and still accept a new certificate.
const clockSkew = time.Hour

// Issue creates a certificate with the given validity, and its key. It writes them to NAME.crt and
// NAME.key in the CA's directory, replacing existing files, and returns the paths. If hosts (DNS
// names or IP addresses) are given, it is a server certificate for them. Otherwise it is for a
// client or a member. It states no role.
func (a *Authority) Issue(name string, valid time.Duration, hosts ...string) (Files, error) {
	return a.IssueProfile(name, valid, Profile{Hosts: hosts})
}

// IssueProfile is like [Authority.Issue] for a certificate with a profile.
func (a *Authority) IssueProfile(name string, valid time.Duration, p Profile) (Files, error) {
	now := time.Now()
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: name, OrganizationalUnit: role.Units(p.Role, p.Kinds)},
		NotBefore: now.Add(-clockSkew), NotAfter: now.Add(valid),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	for _, h := range p.Hosts {
		if ip := net.ParseIP(h); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, h)
		}
	}
	if len(p.Hosts) > 0 {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	f := Files{Cert: filepath.Join(a.dir, name+".crt"), Key: filepath.Join(a.dir, name+".key"), CA: filepath.Join(a.dir, AuthorityCert)}
	key, private, err := newKey()
	if err != nil {
		return f, err
	}
	cert, err := sign(template, a.pair.Leaf, key, a.pair.PrivateKey)
	if err != nil {
		return f, err
	}
	if err := a.archive(f.Cert); err != nil { // a CA of an early release has no copy of it
		return f, err
	}
	if _, err := writePEM(f.Key, "PRIVATE KEY", private, 0o600, true); err != nil {
		return f, err
	}
	if _, err := writePEM(f.Cert, "CERTIFICATE", cert, 0o644, true); err != nil {
		return f, err
	}
	return f, a.archive(f.Cert)
}

// newKey generates a key and returns it with its PKCS #8 encoding.
func newKey() (*ecdsa.PrivateKey, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return key, der, err
}

// sign creates a certificate for key, issued by authority. If authority is nil, it is self-signed.
func sign(template, authority *x509.Certificate, key, signer any) (der []byte, err error) {
	if template.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127)); err != nil {
		return nil, err
	}
	own, ok := key.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("key of type %T cannot sign", key)
	}
	return x509.CreateCertificate(rand.Reader, template, cmp.Or(authority, template), own.Public(), signer)
}

// writePEM is like [writeFile] for one PEM block.
func writePEM(path, kind string, der []byte, mode fs.FileMode, replace bool) (written bool, err error) {
	return writeFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), mode, replace)
}

// writeFile writes a file atomically. If replace is false, an existing file is kept and written is
// false, except on a file system without hard links, where the file is always replaced.
func writeFile(path string, content []byte, mode fs.FileMode, replace bool) (written bool, err error) {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
	if err != nil {
		return false, err
	}
	defer func() { _ = os.Remove(f.Name()) }() // already gone after a rename
	_, err = f.Write(content)
	err = errors.Join(err, f.Chmod(mode), f.Close())
	if err != nil {
		return false, err
	}
	if !replace {
		err := os.Link(f.Name(), path)
		if err == nil || errors.Is(err, fs.ErrExist) {
			return err == nil, nil
		}
	}
	err = os.Rename(f.Name(), path)
	return err == nil, err
}

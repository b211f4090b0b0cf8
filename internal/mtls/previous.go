package mtls

import (
	"cmp"
	"crypto/x509"
	"os"
	"path/filepath"
	"time"
)

// Previous describes the latest certificate of a name, which a new certificate of that name would replace.
type Previous struct {
	Profile
	// Found reports whether the name has had a certificate. InPlace reports whether that is still in
	// NAME.crt.
	Found, InPlace bool
	// Revoked reports whether the certificate is in the CA's revocation list.
	Revoked bool
}

// FindPrevious describes the certificate NAME.crt in dir, the directory of an [Authority]. If that file is
// missing or corrupt, it describes the newest copy that the CA has kept for the name. It skips unreadable
// files, and dir need not exist.
func FindPrevious(dir, name string) Previous {
	cert, err := ReadCertificate(filepath.Join(dir, name+".crt"))
	inPlace := err == nil
	if !inPlace {
		cert = newestCopy(dir, name)
	}
	if cert == nil {
		return Previous{}
	}
	p := Previous{Profile: profileOf(cert), Found: true, InPlace: inPlace}
	if lists, err := readCRLs(filepath.Join(dir, AuthorityCRL)); err == nil {
		p.Revoked = newCRL(lists[0]).serials[cert.SerialNumber.Text(16)]
	}
	return p
}

// newestCopy returns the most recently issued certificate of a name in issuedDir, or nil if there is none.
func newestCopy(dir, name string) (newest *x509.Certificate) {
	var issued, written time.Time
	entries, _ := os.ReadDir(filepath.Join(dir, issuedDir))
	for _, entry := range entries {
		cert, err := ReadCertificate(filepath.Join(dir, issuedDir, entry.Name()))
		if err != nil || cert.Subject.CommonName != name {
			continue
		}
		// NotBefore has only whole seconds, so the file's modification time breaks a tie.
		info, err := entry.Info()
		if err == nil && cmp.Or(cert.NotBefore.Compare(issued), info.ModTime().Compare(written)) > 0 {
			newest, issued, written = cert, cert.NotBefore, info.ModTime()
		}
	}
	return newest
}

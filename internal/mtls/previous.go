package mtls

import (
	"cmp"
	"crypto/x509"
	"os"
	"path/filepath"
	"time"
)

// Previous describes the certificate that a new one of the same name would succeed.
type Previous struct {
	Profile
	// Found is false for a new name. InPlace reports that the certificate is in NAME.crt.
	Found, InPlace bool
	// Revoked reports that the CA's list has the certificate.
	Revoked bool
}

// FindPrevious describes NAME.crt in the directory of an [Authority] or, if that file was moved away or
// is damaged, the newest copy that the CA has kept. It skips unreadable files. dir need not exist.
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

// newestCopy returns the last certificate of a name in issuedDir, or nil.
func newestCopy(dir, name string) (newest *x509.Certificate) {
	var issued, written time.Time
	entries, _ := os.ReadDir(filepath.Join(dir, issuedDir))
	for _, entry := range entries {
		cert, err := ReadCertificate(filepath.Join(dir, issuedDir, entry.Name()))
		if err != nil || cert.Subject.CommonName != name {
			continue
		}
		// A certificate has its time in whole seconds, so the file's time breaks a tie.
		info, err := entry.Info()
		if err == nil && cmp.Or(cert.NotBefore.Compare(issued), info.ModTime().Compare(written)) > 0 {
			newest, issued, written = cert, cert.NotBefore, info.ModTime()
		}
	}
	return newest
}

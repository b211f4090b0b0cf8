//go:build linux

package main

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/lookupclient"
)

// withRSAKey issues a copy of a certificate with an RSA key, and returns the new files. RSA signatures are
// slow, so the servers' handshakes become the bottleneck even for a fleet that is small enough to run in one
// process.
func withRSAKey(files lookupclient.TLSFiles, bits int) (lookupclient.TLSFiles, error) {
	dir := filepath.Dir(files.CA)
	ca, caErr := tls.LoadX509KeyPair(files.CA, filepath.Join(dir, mtls.AuthorityKey))
	original, originalErr := tls.LoadX509KeyPair(files.Cert, files.Key)
	key, keyErr := cachedRSAKey(bits)
	if err := errors.Join(caErr, originalErr, keyErr); err != nil {
		return files, err
	}
	template := original.Leaf
	template.SerialNumber = new(big.Int).Add(template.SerialNumber, big.NewInt(1))
	cert, err := x509.CreateCertificate(rand.Reader, template, ca.Leaf, key.Public(), ca.PrivateKey)
	if err != nil {
		return files, err
	}
	files.Cert, files.Key = filepath.Join(dir, "rsa.crt"), filepath.Join(dir, "rsa.key")
	return files, errors.Join(
		writePEM(files.Cert, "CERTIFICATE", cert),
		writePEM(files.Key, "RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(key)),
	)
}

// cachedRSAKey returns an RSA key of the given size. Generating a key takes seconds, so it caches the key in
// a file beside the binaries.
func cachedRSAKey(bits int) (*rsa.PrivateKey, error) {
	path := binary(fmt.Sprintf("peers-rsa%d.der", bits))
	der, err := os.ReadFile(path)
	if err == nil {
		return x509.ParsePKCS1PrivateKey(der)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	key, err := rsa.GenerateKey(rand.Reader, bits)
	if err != nil {
		return nil, fmt.Errorf("invalid -rsa %d: %w", bits, err)
	}
	return key, os.WriteFile(path, x509.MarshalPKCS1PrivateKey(key), 0o600)
}

func writePEM(path, kind string, der []byte) error {
	return os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
}

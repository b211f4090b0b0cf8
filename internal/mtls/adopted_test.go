package mtls

import (
	"crypto/x509"
	"errors"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// openApart opens a new certificate with a copy of the CA file, which has no list beside it.
func openApart(t *testing.T, a *Authority, name string, hosts ...string) *Keys {
	t.Helper()
	files := open(t, a, name, hosts...).files
	ca, err := os.ReadFile(files.CA)
	files.CA = filepath.Join(t.TempDir(), AuthorityCert)
	if err := errors.Join(err, os.WriteFile(files.CA, ca, 0o600)); err != nil {
		t.Fatal(err)
	}
	k, err := Open(files)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func numberedCRL(t *testing.T, by *Authority, number int64, serial *big.Int) []byte {
	return crlOf(t, by, serial, func(l *x509.RevocationList) { l.Number = big.NewInt(number) })
}

// Each case offers other lists after one that revokes alice.
func TestAdoptCRLs_OnlyNewerListLifts(t *testing.T) {
	a := authority(t)
	alice, other := open(t, a, "alice"), big.NewInt(1)
	first := numberedCRL(t, a, 5, serialOf(alice))
	forged := numberedCRL(t, a, 6, other)
	forged[len(forged)-1] ^= 1
	for name, tt := range map[string]struct {
		offered [][]byte
		want    error
	}{
		"none":          {nil, ErrRevoked},
		"older":         {[][]byte{numberedCRL(t, a, 4, other)}, ErrRevoked},
		"same number":   {[][]byte{numberedCRL(t, a, 5, other)}, ErrRevoked},
		"another CA's":  {[][]byte{numberedCRL(t, authority(t), 6, other)}, ErrRevoked},
		"bad signature": {[][]byte{forged}, ErrRevoked},
		"truncated":     {[][]byte{numberedCRL(t, a, 6, other)[:50]}, ErrRevoked},
		"newer":         {[][]byte{numberedCRL(t, a, 6, other)}, nil},
	} {
		server := openApart(t, a, "s1", "s1")
		server.AdoptCRLs([][]byte{first})
		server.AdoptCRLs(tt.offered)
		if err, _ := handshake(t, server, alice, Members, "s1:1"); !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", name, err, tt.want)
		}
	}
}

// A leader without a file must still have lists for its members.
func TestCRLs_PassOnNewestVerified(t *testing.T) {
	a := authority(t)
	server := openApart(t, a, "s1", "s1")
	if lists, digest := server.CRLs(); len(lists) > 0 || digest != "" {
		t.Errorf("without lists: got %d with the digest %q, want none", len(lists), digest)
	}
	serial := big.NewInt(1)
	newest := numberedCRL(t, a, 6, serial)
	server.AdoptCRLs([][]byte{numberedCRL(t, a, 5, serial), newest, newest, numberedCRL(t, authority(t), 7, serial)})
	if lists, digest := server.CRLs(); len(lists) != 1 || !slices.Equal(lists[0], newest) || digest == "" {
		t.Errorf("got %d lists with the digest %q, want only number 6", len(lists), digest)
	}
}

package mtls

import (
	"crypto/ecdsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// issued is a certificate from a CA other than [Authority].
type issued struct {
	cert            *x509.Certificate
	key             *ecdsa.PrivateKey
	certPEM, keyPEM string
}

// issue returns a certificate for the host name, or a CA if name starts with "ca". If by is nil, it
// is self-signed.
func issue(t *testing.T, by *issued, name string, valid time.Duration, usages ...x509.ExtKeyUsage) *issued {
	t.Helper()
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now(), NotAfter: time.Now().Add(valid), ExtKeyUsage: usages}
	if strings.HasPrefix(name, "ca") {
		template.IsCA, template.BasicConstraintsValid = true, true
	} else {
		template.DNSNames = []string{name}
	}
	key, private, err := newKey()
	if err != nil {
		t.Fatal(err)
	}
	if by == nil {
		by = &issued{key: key}
	}
	der, err := sign(template, by.cert, key, by.key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return &issued{cert, key, encodePEM("CERTIFICATE", der), encodePEM("PRIVATE KEY", private)}
}

func encodePEM(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

func writeFiles(t *testing.T, cert, key, ca string) Files {
	t.Helper()
	dir := t.TempDir()
	f := Files{filepath.Join(dir, "crt"), filepath.Join(dir, "key"), filepath.Join(dir, "ca")}
	for path, text := range map[string]string{f.Cert: cert, f.Key: key, f.CA: ca} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return f
}

// openServer opens the files of a server.
func openServer(t *testing.T, cert, key, ca string) *Keys {
	t.Helper()
	k, err := Open(writeFiles(t, cert, key, ca))
	if err != nil {
		t.Fatal(err)
	}
	k.AdmitServers(CheckServer)
	return k
}

const serverAuth, clientAuth = x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth

func TestListener_NoExtendedKeyUsage(t *testing.T) {
	ca := issue(t, nil, "ca", time.Hour)
	keys := func(name string, usages ...x509.ExtKeyUsage) *Keys {
		c := issue(t, ca, name, time.Hour, usages...)
		return openServer(t, c.certPEM, c.keyPEM, ca.certPEM)
	}
	for _, tt := range []struct {
		name   string
		client *Keys
		from   Callers
		want   error
	}{
		{"server", keys("s2"), Servers, nil},
		{"client", keys("shop"), Members, nil},
		{"clientAuth only", keys("s2", clientAuth), Servers, ErrNotAServer},
		{"both usages", keys("s3", serverAuth, clientAuth), Servers, nil},
	} {
		if serverErr, clientErr := handshake(t, keys("s1"), tt.client, tt.from, "s1:7421"); !errors.Is(serverErr, tt.want) || (clientErr == nil) != (tt.want == nil) {
			t.Errorf("%s: server: %v; client: %v; want %v", tt.name, serverErr, clientErr, tt.want)
		}
	}
}

func TestStatus_Verifies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const short, medium, long = time.Minute, 2 * time.Hour, 3 * time.Hour
		start := time.Now()
		root, oldRoot, endingRoot := issue(t, nil, "ca", 9*long), issue(t, nil, "ca-old", short), issue(t, nil, "ca-ending", medium)
		mid, oldMid := issue(t, root, "ca-mid", medium), issue(t, root, "ca-old-mid", short)
		serverMid := issue(t, root, "ca-servers", long, serverAuth)
		template := *endingRoot.cert
		template.NotAfter = start.Add(9 * long)
		renewedRoot, err := sign(&template, nil, endingRoot.key, endingRoot.key)
		if err != nil {
			t.Fatal(err)
		}
		tests := []struct {
			name              string
			leaf              *issued
			intermediates, ca string
			expiry            time.Duration
			want              string
		}{
			{"both usages", issue(t, root, "s1", long, serverAuth, clientAuth), "", root.certPEM, long, "<nil>"},
			{"no usage", issue(t, root, "s1", long), "", root.certPEM, long, "<nil>"},
			{"intermediate ends first", issue(t, mid, "s1", long), mid.certPEM, root.certPEM, medium, "<nil>"},
			{"root ends first", issue(t, endingRoot, "s1", long), "", endingRoot.certPEM, medium, "<nil>"},
			{"root renewed", issue(t, endingRoot, "s1", long), "", endingRoot.certPEM + encodePEM("CERTIFICATE", renewedRoot), long, "<nil>"},
			{"unrelated root expired", issue(t, root, "s1", long), "", oldRoot.certPEM + root.certPEM, long, "<nil>"},
			{"serverAuth only", issue(t, root, "s1", long, serverAuth), "", root.certPEM, long, "usage clientAuth"},
			{"clientAuth only", issue(t, root, "s1", long, clientAuth), "", root.certPEM, long, "usage serverAuth"},
			{"issuer limits usages", issue(t, serverMid, "s1", long), serverMid.certPEM, root.certPEM, long, "usage clientAuth"},
			{"intermediate missing", issue(t, mid, "s1", long), "", root.certPEM, long, `add the issuer "CN=ca-mid"`},
			{"other host", issue(t, root, "s2", long), "", root.certPEM, long, "valid for s2, not s1"},
			{"expired", issue(t, root, "s1", short), "", root.certPEM, short, "the certificate expired at 2000-01-01T00:01"},
			{"intermediate expired", issue(t, oldMid, "s1", long), oldMid.certPEM, root.certPEM, short, `"CN=ca-old-mid" expired`},
			{"root expired", issue(t, oldRoot, "s1", long), "", oldRoot.certPEM, short, `"CN=ca-old" expired`},
		}
		time.Sleep(time.Hour)
		for _, tt := range tests {
			s := openServer(t, tt.leaf.certPEM+tt.intermediates, tt.leaf.keyPEM, tt.ca).Status("s1:7421", "s1:7420")
			if strings.Count(fmt.Sprint(s.Invalid), tt.want) != 1 || s.NotAfter.Sub(start) != tt.expiry {
				t.Errorf("%s: %v, expires after %v; want %q and %v", tt.name, s.Invalid, s.NotAfter.Sub(start), tt.want, tt.expiry)
			}
		}
	})
}

func TestStatus_NotYetValid(t *testing.T) {
	ca := issue(t, nil, "ca", time.Hour)
	c := issue(t, ca, "s1", time.Hour)
	synctest.Test(t, func(t *testing.T) { // virtual time starts in 2000
		if s := openServer(t, c.certPEM, c.keyPEM, ca.certPEM).Status(); !strings.Contains(fmt.Sprint(s.Invalid), "is not valid before") {
			t.Errorf("got %v, want an error about the start of the validity", s.Invalid)
		}
	})
}

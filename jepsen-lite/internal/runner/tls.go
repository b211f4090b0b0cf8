package runner

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"time"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
)

// workerRoles holds the least role that each kind of process needs. Lock holders break locks, and
// client processes move identities.
var workerRoles = map[string]role.Role{"member": role.Member, "locker": role.Operator, "asker": role.Operator}

// certificateValidity outlasts the longest run.
const certificateValidity = 24 * time.Hour

// certificates issues the certificates of a run. The zero value is for a run without TLS.
type certificates struct {
	authority *mtls.Authority
	// own is the certificate of the test process, which has the role admin.
	own mtls.Files
}

// newCertificates creates a CA in dir.
func newCertificates(dir string) (c certificates, err error) {
	if c.authority, _, err = mtls.OpenAuthority(dir); err != nil {
		return c, err
	}
	c.own, err = c.authority.IssueProfile(operator, certificateValidity, mtls.Profile{Role: role.Admin})
	return c, err
}

// serverArgs returns the security flags of the server that clients reach at hosts.
func (c certificates) serverArgs(name string, hosts []string) ([]string, error) {
	if c.authority == nil {
		return []string{"--insecure"}, nil
	}
	return c.args(name, mtls.Profile{Hosts: hosts, Role: role.Server})
}

// args issues a certificate, and returns the flags that make a process use it.
func (c certificates) args(name string, p mtls.Profile) ([]string, error) {
	if c.authority == nil {
		return nil, nil
	}
	f, err := c.authority.IssueProfile(name, certificateValidity, p)
	return []string{"--tls-cert", f.Cert, "--tls-key", f.Key, "--tls-ca", f.CA}, err
}

// http returns the URL scheme of the servers' HTTP ports, and the test process's TLS configuration.
func (c certificates) http() (scheme string, config *tls.Config, err error) {
	if c.authority == nil {
		return "http", nil, nil
	}
	pair, pairErr := tls.LoadX509KeyPair(c.own.Cert, c.own.Key)
	authority, err := os.ReadFile(c.own.CA)
	config = &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(authority)
	return "https", config, errors.Join(pairErr, err)
}

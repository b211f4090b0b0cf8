package raftnode

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"sync/atomic"

	grpcpeer "google.golang.org/grpc/peer"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/raftnode/internal/api/access"
)

// security holds a server's certificates, and identifies its callers and peers by theirs.
type security struct {
	config     *Config
	advertised *addresses // the server's certificate must be valid for these
	keys       *mtls.Keys // nil without TLS
	roles      role.Policy
	guard      *access.Guard

	// certificateProblem is the result of tlsProblem.
	certificateProblem atomic.Pointer[string]
}

// connOrigin is the [access.Source] of the gRPC port.
func (sec *security) connOrigin(ctx context.Context) *access.Origin {
	p, _ := grpcpeer.FromContext(ctx)
	return sec.originOf(p.AuthInfo.(*acceptedConn))
}

// originOf returns the origin of the calls on a connection that has finished its handshake.
func (sec *security) originOf(c *acceptedConn) *access.Origin {
	c.identified.Do(func() {
		c.origin = &access.Origin{Address: c.conn.RemoteAddr().String()}
		if certificates := connectionState(c.conn).PeerCertificates; len(certificates) > 0 {
			c.origin.Caller = sec.guard.Identify(certificates[0])
		}
	})
	return c.origin
}

// httpOriginContext adds the origin to the context of an HTTP request.
func (sec *security) httpOriginContext(ctx context.Context) context.Context {
	return access.NewContext(ctx, sec.originOf(ctx.Value(acceptedConnKey{}).(*acceptedConn)))
}

// connectionState returns the TLS state of a connection, or the zero value without TLS.
func connectionState(c net.Conn) tls.ConnectionState {
	if logged, ok := c.(*tlsErrorConn); ok {
		c = logged.Conn
	}
	if secure, ok := c.(interface{ ConnectionState() tls.ConnectionState }); ok {
		return secure.ConnectionState()
	}
	return tls.ConnectionState{}
}

// newSecurity takes a valid Config. It does not load the TLS files.
func newSecurity(c *Config, advertised *addresses) *security {
	grants := make([]role.Grant, len(c.Grants))
	for i, text := range c.Grants {
		grants[i], _ = role.ParseGrant(text) // Validate has parsed it
	}
	audit := c.Logger.Named("audit")
	if c.AuditLogger != nil {
		audit = safeLogger{c.AuditLogger}
	}
	roles := role.Policy{Grants: grants}
	guard := access.NewGuard(access.Config{Roles: roles, Secure: c.TLS != TLSFiles{}, Logger: audit, LogInterval: logInterval})
	return &security{config: c, advertised: advertised, roles: roles, guard: guard}
}

// checkOwnRole returns a [FieldError] if the server's own certificate lacks a role that it would demand
// of its peers. Such a server could never become ready. The TLS files must be open.
func (sec *security) checkOwnRole() error {
	if sec.keys == nil {
		return nil
	}
	own := sec.guard.Identify(sec.keys.Leaf())
	if own.Role != role.None {
		return nil
	}
	rule := fmt.Sprintf("the certificate of %q has no role: issue it with berth certs --host, "+
		"or give every server --grant %s", own.ID, safetext.Shell("server="+own.ID))
	return &FieldError{Field: "TLS.Cert", Value: sec.config.TLS.Cert, Rule: rule}
}

// accessFieldErrors returns a [FieldError] for each invalid setting of access control.
func (c *Config) accessFieldErrors() (errs []error) {
	const needsTLS = "requires TLS, because roles belong to certificates: pass --tls-cert, --tls-key and --tls-ca"
	secure := c.TLS != TLSFiles{}
	if c.RequireRoles && !secure {
		errs = append(errs, &FieldError{Field: "RequireRoles", Value: "true", Rule: needsTLS})
	}
	for _, text := range c.Grants {
		if _, err := role.ParseGrant(text); err != nil {
			errs = append(errs, &FieldError{Field: "Grants", Value: text, Rule: err.Error()})
		} else if !secure {
			errs = append(errs, &FieldError{Field: "Grants", Value: text, Rule: needsTLS})
		}
	}
	return errs
}

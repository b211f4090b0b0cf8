package mtls

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
)

// ServerListener is like [Keys.Listener] for [Servers], but it also fails the handshake if admit
// returns an error for the peer's verified certificate. That error wraps [ErrNotAServer].
func (k *Keys) ServerListener(l net.Listener, admit func(*x509.Certificate) error) net.Listener {
	if k == nil {
		return l
	}
	return &listener{l, &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		c := k.serverConfig(Servers, nil)
		verify := c.VerifyConnection
		c.VerifyConnection = func(s tls.ConnectionState) error {
			if err := admit(s.PeerCertificates[0]); err != nil {
				return fmt.Errorf("%w: %w", ErrNotAServer, err)
			}
			return verify(s)
		}
		return c, nil
	}}}
}

// Leaf returns the current certificate.
func (k *Keys) Leaf() *x509.Certificate {
	certificate, _ := k.current()
	return certificate.Leaf
}

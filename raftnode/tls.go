package raftnode

import (
	"errors"
	"net"

	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/throttle"
)

// logTLSErrors returns a listener that logs the failed TLS handshakes of l, which gRPC does not
// report. It logs each remote host at most once per logInterval.
func logTLSErrors(l net.Listener, logger hclog.Logger) net.Listener {
	return &tlsErrorListener{Listener: l, logger: logger, hosts: throttle.New[string](logInterval)}
}

type tlsErrorListener struct {
	net.Listener
	logger hclog.Logger
	hosts  *throttle.Limiter[string]
}

// Accept implements [net.Listener].
func (l *tlsErrorListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &tlsErrorConn{c, l}, nil
}

type tlsErrorConn struct {
	net.Conn
	listener *tlsErrorListener
}

// Read implements [net.Conn]. The first call performs the handshake.
func (c *tlsErrorConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if mtls.Failed(err) {
		if host, _, _ := net.SplitHostPort(c.RemoteAddr().String()); c.listener.hosts.Allow(host) {
			c.listener.logger.Warn("TLS handshake failed on the gRPC port", "address", host, "error", err)
		}
	}
	return n, err
}

// tlsFieldErrors converts each [mtls.FileError] in err into a [FieldError] of Config.TLS.
func tlsFieldErrors(err error) (errs []error) {
	list := []error{err}
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		list = joined.Unwrap()
	}
	for _, err := range list {
		if f, ok := errors.AsType[*mtls.FileError](err); ok {
			errs = append(errs, &FieldError{Field: "TLS." + f.Field, Value: f.Path, Rule: f.Err.Error()})
		}
	}
	return errs
}

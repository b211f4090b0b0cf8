package consoleproxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/lookupclient/apiv1"
)

const (
	connectTimeout = 2 * time.Second
	// headerTimeout is between the console's deadline for the server and its own.
	headerTimeout = 4 * time.Second
	// retryTimeout is how long the other servers get after one has found no leader. If they have none
	// either, the console must receive that error before its own deadline.
	retryTimeout = 2 * time.Second
)

// failover sends requests to one server until that fails, because the console's plots compare
// consecutive metrics of one server. It then tries the next. The requests must have no body.
type failover struct {
	servers   []string
	scheme    string
	transport http.RoundTripper
	current   atomic.Int64 // index in servers
}

func newFailover(servers []string, keys *mtls.Keys) *failover {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, connectTimeout)
		defer cancel()
		c, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		if c, err = keys.Client(ctx, c, address, "http/1.1"); err != nil {
			return nil, handshakeError{err}
		}
		return c, nil
	}
	f := &failover{servers: servers, scheme: "https", transport: &http.Transport{
		DialContext: dial, DialTLSContext: dial, ResponseHeaderTimeout: headerTimeout, MaxIdleConnsPerHost: 8, IdleConnTimeout: time.Minute,
	}}
	if keys == nil {
		f.scheme = "http"
	}
	return f
}

// RoundTrip implements [http.RoundTripper].
func (f *failover) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := f.send(r)
	if err != nil || len(f.servers) == 1 || !lacksLeader(resp) {
		return resp, err
	}
	ctx, cancel := context.WithCancel(r.Context()) // no deadline, because the body may be a stream
	timeout := time.AfterFunc(retryTimeout, cancel)
	retried, err := f.send(r.WithContext(ctx))
	inTime := timeout.Stop()
	if err != nil {
		return resp, nil
	}
	if !inTime {
		_ = retried.Body.Close()
		return resp, nil
	}
	return retried, nil
}

// send returns the first response of a server. It moves on from those that fail or lack a leader.
func (f *failover) send(r *http.Request) (*http.Response, error) {
	var errs []error
	first, n := f.current.Load(), int64(len(f.servers))
	for k := range n {
		i := (first + k) % n
		attempt := r.Clone(r.Context())
		attempt.URL.Scheme, attempt.URL.Host, attempt.Host = f.scheme, f.servers[i], ""
		resp, err := f.transport.RoundTrip(attempt)
		if err == nil && lacksLeader(resp) {
			f.current.CompareAndSwap(i, (i+1)%n)
		}
		if err == nil || r.Context().Err() != nil {
			return resp, err
		}
		f.current.CompareAndSwap(i, (i+1)%n)
		errs = append(errs, fmt.Errorf("%s %s", f.servers[i], describeFailure(err)))
	}
	return nil, errors.Join(errs...)
}

// handshakeError is a failure of the TLS handshake.
type handshakeError struct{ error }

func (e handshakeError) Unwrap() error { return e.error }

// isTLSFailure reports whether one side has rejected the other. A server rejects the client's
// certificate only after the handshake, with an alert.
func isTLSFailure(err error) bool {
	_, inHandshake := errors.AsType[handshakeError](err)
	op, isOp := errors.AsType[*net.OpError](err)
	return inHandshake || isOp && op.Op == "remote error"
}

// describeFailure returns what a server has done, in words that can follow its address.
func describeFailure(err error) string {
	_, isLookup := errors.AsType[*net.DNSError](err)
	network, isNetwork := errors.AsType[net.Error](err)
	_, isSystem := errors.AsType[syscall.Errno](err)
	switch {
	case isLookup:
		return "has a name that cannot be resolved"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "refuses the connection"
	case isNetwork && network.Timeout():
		return "does not respond"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return "has closed the connection"
	case isSystem:
		return "cannot be reached from this machine"
	case isTLSFailure(err): // mostly a certificate is wrong, and only the error's text says how
		return "cannot be used: " + err.Error()
	}
	return "has sent no HTTP response"
}

// errorBytesMax is more than any error of the API has.
const errorBytesMax = 64 << 10

// lacksLeader reports whether a response says that its server cannot reach a leader.
func lacksLeader(resp *http.Response) bool {
	if resp.StatusCode != http.StatusServiceUnavailable {
		return false
	}
	body, _ := io.ReadAll(io.LimitReader(resp.Body, errorBytesMax)) // the console reports a truncated one
	_ = resp.Body.Close()
	resp.Body = io.NopCloser(bytes.NewReader(body))
	return bytes.Contains(body, []byte(apiv1.ReasonNoLeader)) || bytes.Contains(body, []byte(apiv1.ReasonNoQuorum))
}

package balancer

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/berth/berth/internal/mtls"
)

// This file records the attempts to connect to each server, to explain why none is reachable.

// dialResult is what is known of the attempts to connect to one address.
type dialResult struct {
	finished  bool      // a dial has returned
	err       error     // of the last one that did
	startedAt time.Time // of the latest attempt
	refused   bool      // the attempt before that has failed definitely
}

func (r *Registry) updateDial(address string, change func(*dialResult)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.record(address).dial)
}

// beginDial records the start of an attempt. gRPC does not report why its handshake on an open connection
// has failed, but it starts the next attempt sooner than connectTimeout only if the peer has ended it.
func (r *Registry) beginDial(address string) {
	r.updateDial(address, func(d *dialResult) {
		endedByPeer := time.Since(d.startedAt) < connectTimeout
		d.refused = endedByPeer && !isTimeout(d.err) && !isHangUp(d.err)
		d.startedAt = time.Now()
	})
}

// finishDial records the result of an attempt.
func (r *Registry) finishDial(address string, err error) {
	r.updateDial(address, func(d *dialResult) {
		d.finished = true
		d.err = err
	})
}

// finishHandshake records a TLS connection on which nothing has been read yet. It keeps an earlier TLS
// error, because the server may reject the client's certificate again.
func (r *Registry) finishHandshake(address string) {
	r.updateDial(address, func(d *dialResult) {
		if !mtls.Failed(d.err) {
			d.finished = true
			d.err = nil
		}
	})
}

// allRefused reports whether the last attempt on each server has failed definitely.
func (r *Registry) allRefused(servers []string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !slices.ContainsFunc(servers, func(s string) bool { return !r.record(s).dial.refused })
}

// describeDials returns a summary of the last result for each server.
func (r *Registry) describeDials(servers []string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var parts []string
	for _, s := range servers {
		parts = append(parts, s+": "+r.record(s).dial.String())
	}
	return strings.Join(parts, "; ")
}

// describeAttempt returns why a member's attempt to connect has failed, or false if that is unknown.
// The attempts of members overlap, so the caller measures how long its own took.
func (r *Registry) describeAttempt(address string, took time.Duration) (cause string, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	d := r.record(address).dial
	d.refused = took < connectTimeout
	return d.String(), d.finished
}

func (r dialResult) String() string {
	switch {
	case r.err != nil:
		return describeDialError(r.err)
	case r.finished && r.refused:
		return "connected, but no gRPC response: the server requires TLS, or this is not its gRPC port"
	case r.finished:
		return "connected, but no gRPC response: the server is hung, or this is not its gRPC port"
	case r.startedAt.IsZero():
		return "not tried"
	}
	return "still connecting"
}

// describeDialError returns a short description that distinguishes DNS failures, closed ports,
// timeouts and rejected certificates.
func describeDialError(err error) string {
	dns, isDNS := errors.AsType[*net.DNSError](err)
	switch {
	case isDNS && dns.IsNotFound:
		return "host name not found"
	case isDNS && isTimeout(err):
		return "DNS lookup timed out"
	case isDNS:
		return "DNS lookup failed: " + dns.Err
	case strings.Contains(err.Error(), "connection refused"):
		return "connection refused: nothing is listening on this port"
	case isTimeout(err):
		return "connection timed out"
	case isHangUp(err):
		return "connection closed without a response, as by a load balancer that has no ready server"
	case strings.Contains(err.Error(), "tls: no application protocol"):
		return "this is not the server's gRPC port, but probably its HTTP port"
	case strings.Contains(err.Error(), "remote error: tls: "):
		return "the server does not trust this certificate (see its log for the reason), or this is its Raft port: " + err.Error()
	}
	return err.Error()
}

// isHangUp reports whether the peer has closed the connection during the TLS handshake, without an alert.
func isHangUp(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) }

func isTimeout(err error) bool {
	e, isNet := errors.AsType[net.Error](err)
	return (isNet && e.Timeout()) || errors.Is(err, context.DeadlineExceeded)
}

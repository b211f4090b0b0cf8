package connpool

import (
	"context"
	"errors"
	"net"
	"os"
	"syscall"
	"time"
)

// The bounds of the time for one attempt to connect. It doubles with each attempt.
const (
	attemptTimeMin = 5 * time.Millisecond
	attemptTimeMax = 100 * time.Millisecond
)

// Dialer connects to a service on this machine, and waits for room in its listen backlog. It is
// safe for concurrent use.
//
// If the backlog is full, Linux refuses a connection to a Unix socket, and repeats a TCP handshake
// only after a second. Concurrent handshakes can also succeed for the same free slot, and Linux may
// then reset a request. So callers connect one at a time, in order, and only the oldest retries.
type Dialer struct {
	network, address string
	turn             chan struct{}
}

// NewDialer returns a dialer for the network "tcp" or "unix".
func NewDialer(network, address string) *Dialer {
	return &Dialer{network, address, make(chan struct{}, 1)}
}

// Dial returns a connection. If the backlog is still full when ctx ends, it returns the error of ctx.
func (d *Dialer) Dial(ctx context.Context) (net.Conn, error) {
	select {
	case d.turn <- struct{}{}:
		defer func() { <-d.turn }()
	case <-ctx.Done():
	}
	for limit := attemptTimeMin; ctx.Err() == nil; limit = min(2*limit, attemptTimeMax) {
		dialer := net.Dialer{Deadline: time.Now().Add(limit), Control: beginHandshake, KeepAlive: -1, FallbackDelay: -1}
		conn, err := dialer.DialContext(ctx, d.network, d.address)
		// If localhost has two addresses, the error is that of the first, even if the second timed out.
		if err == nil || (!os.IsTimeout(err) && time.Now().Before(dialer.Deadline)) {
			return conn, err
		}
		if errors.Is(err, syscall.EAGAIN) {
			time.Sleep(limit)
		}
	}
	return nil, &net.OpError{Op: "dial", Net: d.network, Err: ctx.Err()}
}

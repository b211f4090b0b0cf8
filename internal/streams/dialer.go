package streams

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"time"
)

const (
	// silenceMax is how long a new stream waits for a peer that sends nothing at all. The dialer then makes a
	// new connection, which shows whether the host is unreachable, the process is frozen, or only the old
	// connection is lost. The streams on the old connection continue.
	silenceMax = 500 * time.Millisecond
	// openTimeout is how long a new stream waits for a server that sends other data, or has just completed the
	// handshake.
	openTimeout = 10 * time.Second
	// triesMax is on how many connections a dial tries to open its stream.
	triesMax = 3
)

var (
	errSilent      = errors.New("the peer sends nothing")
	errOpenTimeout = errors.New("the peer has not accepted the stream in time")
	errRefused     = errors.New("the peer has refused the stream")
)

// Dialer opens streams. Its connections close after their last stream, so a Dialer need not be closed.
type Dialer struct {
	// Connect makes a TLS connection over a [Socket], and offers [Protocol]. It must have its own timeouts,
	// and shorten them by waited, which is how long the peer has already been silent.
	Connect func(ctx context.Context, address string, waited time.Duration) (net.Conn, error)
	// A connection gets new streams only for ReuseMax, and only while FilesVersion returns the same number.
	// Renewed certificates thus take effect without ending a stream.
	ReuseMax     time.Duration
	FilesVersion func() uint64
	// Slots returns over how many connections the streams to the peer of a new connection are spread, as
	// [SlotsFor] does. Up to that many streams have a connection each, and further streams need no handshake.
	Slots func(net.Conn) int

	slots   connSlots
	mu      sync.Mutex
	current map[connSlot]*connection
}

// connection is the connection that gets the new streams of a slot.
type connection struct {
	ready chan struct{} // closed once the handshake has ended, and the other fields are set

	session      *session // nil if the handshake has failed, or if the peer has no streams
	filesVersion uint64
	err          error
	isCanceled   bool // err concerns only the dial that began the handshake
}

// Dial returns a stream to address, or a connection of its own if the peer has no streams. It has the
// signature of [net/http.Transport.DialTLSContext].
func (d *Dialer) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	at := d.slots.take(address)
	conn, err := d.dial(ctx, at)
	if stream, ok := conn.(*Stream); ok {
		stream.AfterClose(func() { d.slots.release(at) })
	} else {
		d.slots.release(at)
	}
	return conn, err
}

func (d *Dialer) dial(ctx context.Context, at connSlot) (net.Conn, error) {
	var waited time.Duration
	for try := 1; ; try++ {
		h, err := d.hold(ctx, at, waited)
		if h.session == nil {
			return h.unshared, err
		}
		stream, err := h.open(ctx)
		if err == nil {
			return stream, nil
		}
		if errors.Is(err, errSilent) {
			waited = silenceMax
		}
		// A reset means that the server takes no more streams on this connection. If a new connection breaks,
		// the server has probably rejected the certificate, which TLS 1.3 reports only after the handshake.
		isReset, isBroken := errors.Is(err, syscall.ECONNRESET), h.session.broken.Err() != nil
		needsAnother := isReset || errors.Is(err, errSilent) || (isBroken && !h.isNew)
		if needsAnother {
			h.session.end(false)
		}
		if !needsAnother || try == triesMax {
			return nil, &net.OpError{Op: "dial", Net: "stream", Addr: h.session.conn.RemoteAddr(), Err: err}
		}
	}
}

// holding is a session that is held for a new stream, or else the connection to a peer without streams.
type holding struct {
	session  *session
	isNew    bool // the dial has waited for the session's handshake
	unshared net.Conn
}

// hold finds or makes the connection for a new stream. Concurrent calls for a slot share one handshake.
func (d *Dialer) hold(ctx context.Context, at connSlot, waited time.Duration) (holding, error) {
	for isNew := false; ; {
		c, isMine := d.connectionOf(at)
		if isMine {
			return d.connect(ctx, c, at, waited)
		}
		select {
		case <-c.ready:
		default:
			isNew = true
		}
		select {
		case <-c.ready:
		case <-ctx.Done():
			return holding{}, context.Cause(ctx)
		}
		switch {
		case c.isCanceled:
		case c.err != nil:
			return holding{}, c.err
		case c.session == nil:
			return holdingOf(d.Connect(ctx, at.address, 0))
		case d.isUpToDate(c) && c.session.hold(streamsMax):
			return holding{session: c.session, isNew: isNew}, nil
		}
		d.forget(at, c)
	}
}

// connectionOf returns the current connection of a slot. If isMine, the caller must connect it.
func (d *Dialer) connectionOf(at connSlot) (c *connection, isMine bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if c = d.current[at]; c != nil {
		return c, false
	}
	if d.current == nil {
		d.current = map[connSlot]*connection{}
	}
	c = &connection{ready: make(chan struct{})}
	d.current[at] = c
	return c, true
}

// connect makes the handshake of c, and passes the result to the dials that wait for it.
func (d *Dialer) connect(ctx context.Context, c *connection, at connSlot, waited time.Duration) (holding, error) {
	defer close(c.ready)
	h, err := holdingOf(d.Connect(ctx, at.address, waited))
	c.session, c.filesVersion = h.session, d.FilesVersion()
	c.err, c.isCanceled = err, err != nil && ctx.Err() != nil
	if h.session == nil {
		d.forget(at, c)
	} else {
		d.slots.widen(at, d.Slots(h.session.conn))
		context.AfterFunc(h.session.broken, func() { d.forget(at, c) })
	}
	return h, err
}

// holdingOf takes the results of a handshake.
func holdingOf(conn net.Conn, err error) (holding, error) {
	if err != nil || !hasStreams(conn) {
		return holding{unshared: conn}, err
	}
	return holding{session: newSession(conn, false), isNew: true}, nil
}

func (d *Dialer) isUpToDate(c *connection) bool {
	return time.Since(c.session.began) < d.ReuseMax && c.filesVersion == d.FilesVersion()
}

func (d *Dialer) forget(at connSlot, c *connection) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.current[at] == c {
		delete(d.current, at)
	}
}

// open opens a stream, and waits for the server's acknowledgment. Without that round trip, a request could be
// written to a peer that is already dead, and its outcome would be unknown.
func (h holding) open(ctx context.Context) (*Stream, error) {
	ctx, stop := context.WithTimeoutCause(ctx, openTimeout, errOpenTimeout)
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if !h.isNew {
		watchSilence(ctx, h.session, silenceMax, cancel)
	}
	raw, err := h.session.mux.OpenStream(ctx)
	if err != nil {
		h.session.release(nil)
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return nil, err
	}
	stream := newStream(h.session, raw)
	disarm := context.AfterFunc(ctx, func() { _ = stream.Close() })
	_, err = stream.Read(make([]byte, 1))
	if !disarm() {
		return nil, context.Cause(ctx)
	}
	if err != nil {
		_ = stream.Close()
		if err == io.EOF {
			err = errRefused
		}
		return nil, err
	}
	return stream, nil
}

// watchSilence cancels ctx once the peer has sent nothing for silenceMax. The first check is after delay.
func watchSilence(ctx context.Context, s *session, delay time.Duration, cancel context.CancelCauseFunc) {
	time.AfterFunc(delay, func() {
		if left := silenceMax - s.silence(); left <= 0 {
			cancel(errSilent)
		} else if ctx.Err() == nil {
			watchSilence(ctx, s, left, cancel)
		}
	})
}

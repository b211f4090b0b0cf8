package connpool

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"sync"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/httpproxy"
)

// Both are the values of [http.DefaultTransport].
const (
	// continueTimeout is how long a body waits for status 100, which not every service sends.
	continueTimeout = time.Second
	// uploadGrace is how long an upload may continue after the end of its response.
	uploadGrace = 50 * time.Millisecond
)

// streamTimeouts is for how many timeouts a service may neither read nor send, once it has begun its
// response. While an upload is blocked, the agent cannot detect that its client has disconnected.
const streamTimeouts = 5

const watchInterval = time.Second

// uploadStall is how long an accepted upload may stall after the end of its response. Its client may
// be waiting for that response.
const uploadStall = time.Second

var (
	errDeclined = errors.New("the service does not want the body")
	errStalled  = fmt.Errorf("the service does not read the request's body: %w", os.ErrDeadlineExceeded)
)

// ProgressRecorder is an optional interface of a request's body.
type ProgressRecorder interface {
	// RecordProgress is called about once a second while the service reads a long or slow body.
	RecordProgress()
}

// upload writes a request with a body in the background, because the service may respond before it
// has read all of it. A nil upload stands for a request without a body.
type upload struct {
	io.ReadCloser
	conn       *conn
	permission chan bool // nil unless the request expects status 100
	began      bool      // to read the body
	declined   bool
	watched    bool // by watchBuffers
	accepted   bool // by a final response that keeps the connection
	chunked    bool
	ctx        context.Context
	done       chan struct{}
	err        error // set before done is closed

	mu        sync.Mutex
	responded bool
	reading   bool // from the client
}

func startUpload(c *conn, req *http.Request) *upload {
	u := &upload{ReadCloser: req.Body, conn: c, chunked: req.ContentLength <= 0, ctx: req.Context(), done: make(chan struct{})}
	if httpguts.HeaderValuesContainsToken(req.Header["Expect"], "100-continue") {
		u.permission = make(chan bool, 1)
	}
	c.writer.bytes.Store(0)
	out := *req
	out.Body = u
	go func() {
		u.err = c.write(&out)
		if os.IsTimeout(c.writer.err) {
			u.err = errStalled
		}
		u.update(func() { close(u.done) })
		if u.err != nil && !u.declined {
			c.close() // or the service would wait for the rest
		}
	}()
	return u
}

// Read suspends the timeout, because it waits for the client and not for the service.
func (u *upload) Read(p []byte) (int, error) {
	u.update(func() { u.reading = true })
	_ = u.conn.socket.SetReadDeadline(time.Time{})
	defer u.recordProgress()
	defer u.update(func() { u.reading = false })
	if u.permission != nil && !u.began {
		u.began = true
		select {
		case permitted := <-u.permission:
			u.declined = !permitted
		case <-time.After(continueTimeout):
		}
	}
	if u.declined {
		return 0, errDeclined
	}
	n, err := u.ReadCloser.Read(p)
	isLong := u.conn.writer.bytes.Load()+int64(n) > httpproxy.ShortBodyBytes
	if !u.watched && (isLong || time.Since(u.conn.sent) >= watchInterval) {
		u.watched = true
		go u.watchBuffers()
	}
	return n, err
}

// watchBuffers detects whether the service reads. Writes do not show that, because socket buffers
// grow to megabytes.
func (u *upload) watchBuffers() {
	c := u.conn
	for previous := int64(0); ctxtime.Wait(u.ctx, min(c.pool.Timeout/4, watchInterval)); {
		ended, written, unread := u.hasEnded(), c.writer.bytes.Load(), int64(max(0, c.pool.Unread(c.socket)))
		if written-unread > previous {
			c.pool.mu.Lock()
			delete(c.pool.unread, c.socket) // it has a thread
			c.pool.mu.Unlock()
			u.recordProgress()
			if body, ok := u.ReadCloser.(ProgressRecorder); ok {
				body.RecordProgress()
			}
		}
		if ended && unread == 0 {
			return
		}
		previous = written - unread
	}
}

func (u *upload) update(change func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	change()
}

// recordProgress restarts the timeout.
func (u *upload) recordProgress() {
	if u == nil {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.reading || (u.responded && u.hasEnded()) { // the connection may already have another use
		return
	}
	if timeout := u.conn.pool.Timeout; u.responded {
		_ = u.conn.socket.SetWriteDeadline(time.Now().Add(min(timeout, math.MaxInt64/streamTimeouts) * streamTimeouts))
	} else {
		_ = u.conn.socket.SetDeadline(time.Now().Add(timeout))
	}
}

// permit ends the wait for status 100. Only the first call has an effect.
func (u *upload) permit(send bool) {
	if u != nil {
		select {
		case u.permission <- send:
		default:
		}
	}
}

// recordResponse takes the final response. A service that keeps the connection, or accepts the
// request, still expects the body.
func (u *upload) recordResponse(resp *http.Response) {
	if u != nil {
		u.accepted = !resp.Close && resp.StatusCode/100 == 2
		u.update(func() { u.responded = true })
		u.recordProgress()
		u.permit(!resp.Close || resp.StatusCode/100 == 2)
	}
}

func (u *upload) hasEnded() bool {
	select {
	case <-u.done:
		return true
	default:
		return false
	}
}

// explain returns the cause of an error that has ended a read of the response.
func (u *upload) explain(err error) error {
	if u == nil {
		return err
	}
	ended := u.hasEnded()
	switch {
	case ended && u.err != nil && !u.declined:
		return u.err
	case !ended && os.IsTimeout(err):
		return errStalled
	}
	return err
}

// awaitRest reports whether the upload ends after a complete response, without an error. A service
// may accept a request first and read its body later, so such an upload continues while it moves.
// One of unknown length may never end, and gets one timeout.
func (u *upload) awaitRest(ctx context.Context) bool {
	if u == nil || !u.accepted {
		return u.await(ctx, uploadGrace)
	}
	c, begin := u.conn, time.Now()
	for {
		written := c.writer.bytes.Load()
		if u.await(ctx, uploadStall) {
			return true
		}
		expired := u.chunked && time.Since(begin) >= c.pool.Timeout
		if expired || c.writer.bytes.Load() == written {
			return false
		}
	}
}

// await reports whether the upload ends in time, without an error.
func (u *upload) await(ctx context.Context, timeout time.Duration) bool {
	if u == nil {
		return true
	}
	select {
	case <-u.done:
		return u.err == nil
	case <-ctx.Done():
	case <-time.After(timeout):
	}
	return false
}

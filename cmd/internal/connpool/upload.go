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

var (
	errDeclined = errors.New("the service does not want the body")
	errStalled  = fmt.Errorf("the service does not read the request's body: %w", os.ErrDeadlineExceeded)
)

// upload writes a request with a body in the background, because the service may respond before it
// has read all of it. A nil upload stands for a request without a body.
type upload struct {
	io.ReadCloser
	conn       *conn
	permission chan bool // nil unless the request expects status 100
	began      bool      // to read the body
	declined   bool
	done       chan struct{}
	err        error // set before done is closed

	mu        sync.Mutex
	responded bool
}

func startUpload(c *conn, req *http.Request) *upload {
	u := &upload{ReadCloser: req.Body, conn: c, done: make(chan struct{})}
	if httpguts.HeaderValuesContainsToken(req.Header["Expect"], "100-continue") {
		u.permission = make(chan bool, 1)
	}
	out := *req
	out.Body = u
	go func() {
		u.err = c.write(&out)
		if os.IsTimeout(c.writer.err) {
			u.err = errStalled
		}
		close(u.done)
		if u.err != nil && !u.declined {
			c.close() // or the service would wait for the rest
		}
	}()
	return u
}

// Read suspends the timeout, because it waits for the client and not for the service.
func (u *upload) Read(p []byte) (int, error) {
	_ = u.conn.socket.SetReadDeadline(time.Time{})
	defer u.recordProgress()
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
	return u.ReadCloser.Read(p)
}

// recordProgress restarts the timeout.
func (u *upload) recordProgress() {
	if u == nil || u.hasEnded() {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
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
		u.mu.Lock()
		u.responded = true
		u.mu.Unlock()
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

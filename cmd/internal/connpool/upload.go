package connpool

import (
	"errors"
	"io"
	"net/http"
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

var errDeclined = errors.New("the service does not want the body")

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
	responded bool // the service may read the rest at its own pace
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
		close(u.done)
		if u.err != nil && !u.declined {
			c.close() // or the service would wait for the rest
		}
	}()
	return u
}

// Read suspends the timeout, because it waits for the client and not for the service.
func (u *upload) Read(p []byte) (int, error) {
	u.setDeadline(time.Time{})
	defer func() { u.setDeadline(time.Now().Add(u.conn.pool.Timeout)) }()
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

func (u *upload) setDeadline(t time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.responded {
		_ = u.conn.socket.SetDeadline(t)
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

// recordResponse takes the final response. A service that keeps the connection still expects the body.
func (u *upload) recordResponse(resp *http.Response) {
	if u != nil {
		u.mu.Lock()
		defer u.mu.Unlock()
		u.responded = true
		u.permit(!resp.Close)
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

// failure returns the error with which the upload has closed the connection, or nil.
func (u *upload) failure() error {
	if u == nil || !u.hasEnded() || u.declined {
		return nil
	}
	return u.err
}

// await reports whether the upload ends within uploadGrace, without an error.
func (u *upload) await() bool {
	if u == nil {
		return true
	}
	select {
	case <-u.done:
		return u.err == nil
	case <-time.After(uploadGrace):
		return false
	}
}

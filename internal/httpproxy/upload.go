package httpproxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
)

// ErrBadBody marks an error for [Proxy.Fail] as the client's fault. The server may have read the
// start of the body.
var ErrBadBody = errors.New("the request's body is malformed or incomplete")

// startBytesMax limits the first read of [upload.askForBody].
const startBytesMax = 4 << 10

// upload is the body of a request, as ReverseProxy and the transport get it.
type upload struct {
	body io.Reader
	ctx  context.Context
	done chan struct{} // closed by Close

	expectsContinue bool // the client waits for status 100
	asked           sync.Once

	complete, closed, bad, responded atomic.Bool
}

func newUpload(ctx context.Context, body io.Reader) *upload {
	return &upload{body: body, ctx: ctx, done: make(chan struct{})}
}

func (u *upload) Read(p []byte) (int, error) {
	if u.complete.Load() {
		return 0, io.EOF // a transport reads once more, when net/http may have closed the body
	}
	if u.closed.Load() {
		return 0, http.ErrBodyReadAfterClose // a transport's goroutine can outlive the handler
	}
	u.askForBody()
	n, err := u.body.Read(p)
	if err == http.ErrBodyReadAfterClose && u.responded.Load() {
		// net/http drops the body if its client still waits for status 100 when the response begins.
		// On an error, the transport would cut that response.
		<-u.done
	}
	u.complete.Store(err == io.EOF)
	if err != nil && err != io.EOF {
		// net/http has no type for a syntax error, so this excludes what the proxy's own side causes.
		interrupted := u.closed.Load() || u.ctx.Err() != nil || os.IsTimeout(err)
		if !interrupted || err == io.ErrUnexpectedEOF {
			u.bad.Store(true)
		}
	}
	return n, err
}

// askForBody waits for the first bytes of a client that expects status 100, which net/http sends on a read.
//
// Without a read before the response, net/http drops the body. Sending only the status is not enough:
// HAProxy cuts the upload if that arrives together with the response.
func (u *upload) askForBody() {
	if !u.expectsContinue {
		return
	}
	u.asked.Do(func() {
		start := make([]byte, startBytesMax)
		n, err := u.body.Read(start)
		if err != nil {
			u.body = failedReader{err} // net/http reports a cut body only once
		}
		u.body = io.MultiReader(bytes.NewReader(start[:n]), u.body)
	})
}

type failedReader struct{ err error }

func (r failedReader) Read([]byte) (int, error) { return 0, r.err }

// Close leaves the body to the server, whose Close would wait for a client that has stalled.
func (u *upload) Close() error {
	if !u.closed.Swap(true) {
		close(u.done)
	}
	return nil
}

// explain adds [ErrBadBody] to a transport's error if it applies. u may be nil.
func (u *upload) explain(err error) error {
	if u != nil && u.bad.Load() {
		return fmt.Errorf("%w: %w", ErrBadBody, err)
	}
	return err
}

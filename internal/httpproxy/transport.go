package httpproxy

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

const (
	// ShortBodyBytes is the size of a body that a server gets no extra time to read.
	ShortBodyBytes = 32 << 10
	// A longer body adds the time to read it at readRateMin bytes a second, up to readTimeMax.
	readRateMin, readTimeMax = 8 << 10, 10 * time.Minute
)

var errNoHeaders = fmt.Errorf("wait for the response's headers: %w", os.ErrDeadlineExceeded)

// Transport is an HTTP/1.1 transport whose ResponseHeaderTimeout grows with the request's body. That
// timeout begins after the last write, when megabytes may still be in socket buffers. Transport also
// applies [WithoutResends].
//
// The context of each request must end eventually, as that of a handler does.
type Transport struct {
	// Base is required, with a ResponseHeaderTimeout. Do not change it after the first use.
	Base *http.Transport

	once    sync.Once
	untimed *http.Transport
}

// RoundTrip implements [http.RoundTripper].
func (t *Transport) RoundTrip(req *http.Request) (*http.Response, error) {
	return t.RoundTripWhile(req, func() bool { return true })
}

// RoundTripWhile is like RoundTrip, but grants each extra second only if alive returns true.
func (t *Transport) RoundTripWhile(req *http.Request, alive func() bool) (*http.Response, error) {
	req = WithoutResends(req)
	short := req.ContentLength >= 0 && req.ContentLength <= ShortBodyBytes
	if req.Body == nil || short {
		return t.Base.RoundTrip(req)
	}
	t.once.Do(func() {
		t.untimed = t.Base.Clone()
		t.untimed.ResponseHeaderTimeout = 0
	})
	ctx, cancel := context.WithCancelCause(req.Context())
	waiting, stopWaiting := context.WithCancel(ctx)
	defer stopWaiting()
	var sent atomic.Int64
	limitWait := func() {
		extra := min(time.Duration(sent.Load()/readRateMin)*time.Second, readTimeMax)
		for delay := t.Base.ResponseHeaderTimeout; ctxtime.Wait(waiting, delay); delay = time.Second {
			if extra -= time.Second; extra < 0 || !alive() {
				cancel(errNoHeaders)
			}
		}
	}
	out := req.WithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteRequest: func(info httptrace.WroteRequestInfo) {
		if info.Err == nil {
			go limitWait()
		}
	}}))
	out.Body = countedBody{req.Body, &sent}
	if req.GetBody != nil {
		out.GetBody = func() (io.ReadCloser, error) {
			body, err := req.GetBody()
			return countedBody{body, &sent}, err
		}
	}
	return t.untimed.RoundTrip(out)
}

type countedBody struct {
	io.ReadCloser
	bytes *atomic.Int64
}

func (b countedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.bytes.Add(int64(n))
	return n, err
}

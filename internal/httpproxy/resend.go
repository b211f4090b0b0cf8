package httpproxy

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"sync"
	"time"
)

// keyedSendsMax is how often a server may receive a write that has an idempotency key.
const keyedSendsMax = 2

var errResendFailed = errors.New("the connection broke again after a resend")

// IsRead reports whether req has a method that HTTP defines as safe.
func IsRead(req *http.Request) bool {
	switch req.Method {
	case "", http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return true
	}
	return false
}

// IsKeyedWrite reports whether req is a write that net/http resends because of its idempotency key.
func IsKeyedWrite(req *http.Request) bool {
	if IsRead(req) {
		return false
	}
	_, key := req.Header["Idempotency-Key"]
	_, xKey := req.Header["X-Idempotency-Key"]
	return key || xKey
}

// LimitResends returns a copy of a keyed write that net/http resends at most once. It returns any
// other request unchanged. The context of req must end eventually.
//
// Over HTTP/1.1, net/http would resend the write on each idle connection in turn, for as long as
// the server closes them without a response. Over HTTP/2, it resends only what the server has refused.
func LimitResends(req *http.Request) *http.Request {
	if !IsKeyedWrite(req) {
		return req
	}
	ctx, cancel := context.WithCancelCause(req.Context())
	l := &resendLimiter{cancel: cancel}
	out := req.WithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn:              l.getConn,
		GotConn:              l.gotConn,
		WroteHeaderField:     l.wroteHeaderField,
		GotFirstResponseByte: l.gotResponse,
	}))
	if req.GetBody != nil {
		// net/http writes a body that it knows to be in memory together with the headers. It would
		// then blame the body for a skipped connection, and try no other. So hide the body's type.
		out.GetBody = func() (io.ReadCloser, error) {
			body, err := req.GetBody()
			if err != nil || body == http.NoBody {
				return body, err
			}
			return struct{ io.ReadCloser }{body}, nil
		}
	}
	return out
}

// resendLimiter follows the transport's tries of one request. It uses only trace hooks, so it also
// works through a user's wrapper of the transport.
type resendLimiter struct {
	cancel context.CancelCauseFunc

	mu      sync.Mutex
	sends   int       // over HTTP/1.1, without a response
	brokeAt time.Time // when the first of them failed
	skipped bool      // the current connection was closed before the write
}

func (l *resendLimiter) getConn(string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sends > 0 && l.brokeAt.IsZero() {
		l.brokeAt = time.Now()
	}
	if l.sends >= keyedSendsMax {
		l.cancel(errResendFailed)
	}
}

// gotConn closes a connection that must not carry the request. net/http then tries the next one.
func (l *resendLimiter) gotConn(info httptrace.GotConnInfo) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.skipped = l.mustSkip(info)
	if l.skipped {
		_ = info.Conn.Close()
	}
}

func (l *resendLimiter) mustSkip(info httptrace.GotConnInfo) bool {
	if l.sends == 0 {
		return false
	}
	if conn, ok := info.Conn.(*tls.Conn); ok && conn.ConnectionState().NegotiatedProtocol == "h2" {
		return false // other requests share it
	}
	if l.sends >= keyedSendsMax {
		return true // net/http may write a request although it is canceled
	}
	// Whatever broke the first connection, such as a firewall's restart, may have broken all that
	// were idle then. The only resend must not be lost on one of those.
	return info.WasIdle && info.IdleTime > time.Since(l.brokeAt)
}

func (l *resendLimiter) wroteHeaderField(name string, _ []string) {
	if name != "Host" { // HTTP/2 has :authority instead
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.skipped {
		l.sends++
	}
}

// gotResponse starts the count again. A wrapper may make several requests with one context, for
// example to fetch a token first.
func (l *resendLimiter) gotResponse() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sends, l.brokeAt = 0, time.Time{}
}

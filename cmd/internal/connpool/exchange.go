package connpool

import (
	"cmp"
	"context"
	"io"
	"math"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"os"
	"time"

	"golang.org/x/net/http/httpguts"
)

// headerBytesMax limits the headers of a response. It is the default of [http.Transport].
const headerBytesMax = 10 << 20

// exchange is one request on a conn, and the body of its response. It is not safe for concurrent use.
type exchange struct {
	conn      *conn // nil after finish
	ctx       context.Context
	stopWatch func() bool // returns false if ctx has closed the connection
	upload    *upload     // nil if the request has no body
	body      io.Reader
	keepAlive bool
}

// roundTrip sends req. At the end of the response, c is closed or returns to its pool. roundTrip
// calls leave once before that, when the final headers have arrived or the request has failed.
func (c *conn) roundTrip(req *http.Request, leave func(responded bool)) (*http.Response, error) {
	ctx := req.Context()
	x := &exchange{conn: c, ctx: ctx, stopWatch: context.AfterFunc(ctx, c.close)}
	c.limit.N, c.sent = headerBytesMax, time.Now()
	c.reads, c.head = 0, c.head[:0]
	_ = c.socket.SetDeadline(c.sent.Add(c.pool.Timeout))
	resp, err := x.send(req)
	leave(err == nil)
	if err != nil {
		return nil, x.fail(err)
	}
	c.limit.N = math.MaxInt64
	x.upload.recordResponse(resp)
	_ = c.socket.SetReadDeadline(time.Time{})
	x.body, c.rest = resp.Body, restAfter(resp)
	x.keepAlive = !resp.Close && !req.Close && resp.StatusCode >= http.StatusOK
	if resp.Close && !req.Close {
		c.pool.recordAnnouncedClose()
	}
	switch {
	case resp.StatusCode == http.StatusSwitchingProtocols && isUpgrade(resp.Header):
		if !x.upload.await(ctx, c.pool.Timeout) { // the new protocol begins after the body
			return nil, x.fail(os.ErrDeadlineExceeded)
		}
		x.stopWatch()
		_ = c.socket.SetDeadline(time.Time{})
		resp.Body = c.upgrade()
	case resp.Body == http.NoBody:
		x.finish(true)
	default:
		resp.Body = x
	}
	return resp, nil
}

func isUpgrade(h http.Header) bool {
	return h.Get("Upgrade") != "" && httpguts.HeaderValuesContainsToken(h["Connection"], "Upgrade")
}

const forever time.Duration = math.MaxInt64

// restAfter returns how long a connection must not be reused after resp. Some servers, such as
// gunicorn, send a body that HTTP forbids, and another client would get it as its response. After an
// exception, uvicorn sends status 500 and closes without notice.
func restAfter(resp *http.Response) time.Duration {
	if resp.StatusCode == http.StatusInternalServerError || resp.Request.Method == http.MethodHead {
		return forever
	}
	if resp.StatusCode != http.StatusNoContent && resp.StatusCode != http.StatusNotModified {
		return 0
	}
	content := cmp.Or(resp.Header.Get("Content-Length"), resp.Header.Get("Content-Type"), "0")
	if len(resp.TransferEncoding) > 0 || content != "0" {
		return forever
	}
	return restTime
}

// send writes req, and reads the headers of its final response.
func (x *exchange) send(req *http.Request) (*http.Response, error) {
	if hasBody(req) {
		x.upload = startUpload(x.conn, req)
	} else if err := x.conn.write(req); err != nil {
		return nil, err
	}
	for {
		resp, err := http.ReadResponse(x.conn.in, req)
		if err != nil || resp.StatusCode/100 != 1 || resp.StatusCode == http.StatusSwitchingProtocols {
			return resp, err
		}
		if resp.StatusCode == http.StatusContinue {
			x.upload.permit(true)
		}
		if trace := httptrace.ContextClientTrace(x.ctx); trace != nil && trace.Got1xxResponse != nil {
			if err := trace.Got1xxResponse(resp.StatusCode, textproto.MIMEHeader(resp.Header)); err != nil {
				return nil, err
			}
		}
	}
}

func (x *exchange) Read(p []byte) (int, error) {
	n, err := x.body.Read(p) // after io.EOF, it no longer uses the connection
	if err == io.EOF {
		x.finish(true)
	} else if err != nil {
		err = x.fail(err)
	} else {
		x.upload.recordProgress()
	}
	return n, err
}

// Close does not close the body, which would read the rest of the response.
func (x *exchange) Close() error {
	x.finish(false)
	return nil
}

// fail closes the connection, and returns the cause of err.
func (x *exchange) fail(err error) error {
	err = cmp.Or(context.Cause(x.ctx), x.upload.explain(err))
	x.upload.permit(false)
	x.finish(false)
	return err
}

func (x *exchange) finish(complete bool) {
	c := x.conn
	if c == nil {
		return
	}
	x.conn = nil
	ended := complete && x.upload.awaitRest(x.ctx) && c.writer.err == nil
	switch {
	case !x.stopWatch() || !ended:
		c.close()
		c.pool.replace()
	case !x.keepAlive:
		c.retire()
		c.pool.replace()
	case !c.pool.put(c):
		c.retire()
	}
}

package differential

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"net/url"
	"strings"
	"time"

	"github.com/berth/berth/internal/proctest"
)

var http1, http2 = newTransport(false), newTransport(true)

func newTransport(h2 bool) *http.Transport {
	var protocols http.Protocols
	protocols.SetHTTP1(!h2)
	protocols.SetUnencryptedHTTP2(h2)
	return &http.Transport{Protocols: &protocols, DisableCompression: true, ExpectContinueTimeout: proctest.Timeout, MaxIdleConnsPerHost: 32}
}

// uploader is an HTTP/1.1 client that keeps sending after a complete response, until the request's
// context ends. The transport of net/http would close the connection.
type uploader struct{ run *run }

func (u uploader) RoundTrip(req *http.Request) (*http.Response, error) {
	conn, err := net.Dial("tcp", req.URL.Host)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(req.Context(), func() { _ = conn.Close() })
	go func() { _ = req.Write(conn) }() // the handler records what has arrived
	for in := bufio.NewReader(conn); ; {
		resp, err := http.ReadResponse(in, req)
		if err != nil || resp.StatusCode >= http.StatusOK {
			return resp, err
		}
		u.run.record(fmt.Sprint("status ", resp.StatusCode), resp.Header)
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// send runs the exchange against an address.
func (x exchange) send(address string) observation {
	r := newRun()
	r.handle(func(w http.ResponseWriter, req *http.Request) { x.serve(r, w, req) })
	ctx, cancel := context.WithTimeout(context.Background(), 2*proctest.Timeout)
	defer cancel()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		Got1xxResponse: func(status int, header textproto.MIMEHeader) error {
			r.record(fmt.Sprint("status ", status), header)
			return nil
		},
	})
	var transport http.RoundTripper = http1
	if x.http2 {
		transport = http2
	} else if x.reading == readsLast {
		transport = uploader{r}
	}
	resp, err := transport.RoundTrip(x.request(r, address).WithContext(ctx))
	if err == nil {
		x.readResponse(r, resp)
	} else if x.ending != leavesInUpload {
		r.record("status", err)
	}
	r.received.Store(int64(x.responseSize())) // the handler need not wait any longer
	return r.finish()
}

func (x exchange) request(r *run, address string) *http.Request {
	path, query, hasQuery := strings.Cut("/lots/"+x.key+"/"+x.rest, "?")
	req := &http.Request{
		ProtoMajor: 1, ProtoMinor: 1, // or the transport would not wait for status 100
		Method: x.method,
		URL:    &url.URL{Scheme: "http", Host: address, Opaque: path, RawQuery: query, ForceQuery: hasQuery},
		Host:   x.site.String(),
		Header: x.header.Clone(),
	}
	req.Header.Set("X-Run", r.id)
	if x.content == noBody {
		return req
	}
	req.Header.Set("Content-Type", string(x.content))
	if x.content == gzipText {
		req.Header.Set("Content-Encoding", "gzip")
	}
	body := x.body()
	req.ContentLength = int64(len(body))
	if x.chunked {
		req.ContentLength = -1
		req.TransferEncoding = []string{"chunked"}
	}
	if x.requestTrailer {
		req.Trailer = http.Header{"X-Sum": {"41"}}
	}
	if half := len(body) / 2; req.ContentLength != 0 {
		middle := readerFunc(func([]byte) (int, error) { return 0, x.interruptUpload(r) })
		req.Body = io.NopCloser(io.MultiReader(bytes.NewReader(body[:half]), middle, bytes.NewReader(body[half:])))
	}
	return req
}

// interruptUpload runs in the middle of the request's body. It returns io.EOF to continue.
func (x exchange) interruptUpload(r *run) error {
	switch {
	case x.ending == leavesInUpload:
		proctest.Eventually(func() bool { return r.started.Load() > 0 })
		return errors.New("the client has left")
	case x.endsBeforeUpload():
		time.Sleep(100 * time.Millisecond) // longer than net/http lets an upload outlast its response
	case x.reading == readsDuplex && x.chunked && x.size > 1:
		r.record("full duplex", proctest.Eventually(func() bool { return r.received.Load() >= 0 }))
	case x.slowClient:
		time.Sleep(20 * time.Millisecond)
	}
	return io.EOF
}

func (x exchange) body() []byte {
	data := payload[:x.size]
	var b bytes.Buffer
	switch x.content {
	case gzipText:
		w, _ := gzip.NewWriterLevel(&b, gzip.HuffmanOnly)
		_, _ = w.Write(data)
		_ = w.Close()
	case encodedForm:
		fmt.Fprintf(&b, "text=%s&csrf=a%%20token&amount=2&amount=1", data)
	case multipartForm:
		w := multipart.NewWriter(&b)
		_ = w.SetBoundary(boundary)
		file, _ := w.CreateFormFile("photo", `a "lot".jpg`)
		_, _ = file.Write(data)
		_ = w.WriteField("csrf", "a token")
		_ = w.Close()
	default:
		return data
	}
	return b.Bytes()
}

func (x exchange) readResponse(r *run, resp *http.Response) {
	defer resp.Body.Close()
	r.record("status", resp.StatusCode)
	r.recordHeader("response header", resp.Header)
	r.received.Store(0)
	if x.slowClient {
		time.Sleep(20 * time.Millisecond)
	}
	var body io.Reader = resp.Body
	if resp.Header.Get("Content-Encoding") == "gzip" {
		if unzipped, err := gzip.NewReader(body); err == nil {
			body = unzipped
		}
	}
	if x.ending == leavesInResponse {
		body = io.LimitReader(body, int64(x.responseSize()))
	}
	r.record("response body", digest(readerFunc(func(p []byte) (int, error) {
		n, err := body.Read(p)
		r.received.Add(int64(n))
		return n, err
	})))
	r.recordHeader("response trailer", resp.Trailer)
}

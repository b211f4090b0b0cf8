package httproute

import (
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/berth/berth/internal/httpproxy"
)

// This file is for a router inside middleware that wraps the writer, without [Outermost]. A forwarded
// response then passes that middleware twice, which is right only if the owner's pass changes nothing.
//
//   - The forwarder hides Accept-Encoding from the owner's middleware, and the owner's router shows it to
//     the handler again. So only the forwarder's middleware compresses, or labels.
//   - The owner's router reports what its handler has written. If the forwarder gets other bytes, the
//     request fails.

var errNeedsOutermost = errors.New("middleware around the router may change a forwarded response twice: " +
	"wrap the server's handler in httproute.Outermost, and pass on the request's context")

const (
	// headerWritten is the report: the size and the checksum of the body's start, and whether that is all.
	// If not, a trailer of this name covers the whole body.
	headerWritten = "Berth-Written"
	writtenFormat = "%d %x %t"
	// writtenBytesMax is how much of a body the header covers.
	writtenBytesMax = 32 << 10

	// hiddenPrefix is followed by the original value in hexadecimal. No compressor finds its name in
	// that, and a cache still tells the values apart.
	hiddenPrefix = "identity, berth-"
)

func hideAcceptEncoding(header http.Header) {
	if values := header["Accept-Encoding"]; len(values) > 0 {
		header.Set("Accept-Encoding", hiddenPrefix+hex.EncodeToString([]byte(strings.Join(values, ", "))))
	}
}

// revealAcceptEncoding returns req, or a copy whose header is no longer hidden.
func revealAcceptEncoding(req *http.Request) *http.Request {
	text, isHidden := strings.CutPrefix(req.Header.Get("Accept-Encoding"), hiddenPrefix)
	if !isHidden {
		return req
	}
	original, err := hex.DecodeString(text)
	if err != nil {
		return req
	}
	copied := *req
	copied.Header = maps.Clone(req.Header) // middleware may read the original again
	copied.Header.Set("Accept-Encoding", string(original))
	return &copied
}

// bodyDigest describes the bytes that have passed.
type bodyDigest struct {
	size     int64
	checksum uint32
}

func (d *bodyDigest) add(p []byte) {
	d.size += int64(len(p))
	d.checksum = crc32.Update(d.checksum, crc32.IEEETable, p)
}

func (d *bodyDigest) format(isWhole bool) string {
	return fmt.Sprintf(writtenFormat, d.size, d.checksum, isWhole)
}

// reportingWriter holds the start of a response on the owner, and adds the report to its headers.
type reportingWriter struct {
	http.ResponseWriter
	status      int         // or zero
	header      http.Header // as it was when the status was set
	start       []byte
	hasReported bool
	body        bodyDigest
}

func (w *reportingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *reportingWriter) WriteHeader(status int) {
	switch {
	case w.hasReported || status < http.StatusOK:
		w.ResponseWriter.WriteHeader(status)
	case w.header == nil:
		w.status, w.header = status, w.Header().Clone()
	}
}

func (w *reportingWriter) Write(p []byte) (int, error) {
	if w.hasReported {
		n, err := w.ResponseWriter.Write(p)
		w.body.add(p[:n])
		return n, err
	}
	if w.header == nil {
		w.header = w.Header().Clone()
	}
	held := min(len(p), writtenBytesMax-len(w.start))
	w.start = append(w.start, p[:held]...)
	w.body.add(p[:held])
	if held == len(p) {
		return held, nil
	}
	if err := w.report(false); err != nil {
		return 0, err
	}
	n, err := w.Write(p[held:])
	return held + n, err
}

func (w *reportingWriter) Push(target string, options *http.PushOptions) error {
	if p, ok := w.ResponseWriter.(http.Pusher); ok {
		return p.Push(target, options)
	}
	return http.ErrNotSupported
}

func (w *reportingWriter) FlushError() error {
	if err := w.report(false); err != nil {
		return err
	}
	return httpproxy.Flush(w.ResponseWriter)
}

// finish runs after the handler.
func (w *reportingWriter) finish() {
	if w.hasReported {
		w.Header().Set(http.TrailerPrefix+headerWritten, w.body.format(true))
		return
	}
	_ = w.report(true) // fails only if the client has gone
}

// report passes on what is held. Only the first call counts.
func (w *reportingWriter) report(isWhole bool) (err error) {
	if w.hasReported {
		return nil
	}
	w.hasReported = true
	header := w.Header()
	if w.header != nil { // what the handler has set since then is a trailer, or is too late
		defer copyTrailers(header, maps.Clone(header))
		replaceHeader(header, w.header)
	}
	header.Set(headerWritten, w.body.format(isWhole))
	if w.status != 0 {
		w.ResponseWriter.WriteHeader(w.status)
	}
	if len(w.start) > 0 {
		_, err = w.ResponseWriter.Write(w.start)
	}
	w.start = nil
	return err
}

// checkUnchanged returns an error unless resp has the body that the owner's handler has written. isMarked
// indicates that it has the owner's mark.
func checkUnchanged(req *http.Request, resp *http.Response, isMarked bool) error {
	hasBody := req.Method != http.MethodHead && resp.StatusCode != http.StatusNoContent && resp.StatusCode != http.StatusNotModified
	if !hasBody {
		return nil
	}
	var size int64
	var checksum uint32
	var isWhole bool
	if _, err := fmt.Sscanf(resp.Header.Get(headerWritten), writtenFormat, &size, &checksum, &isWhole); err != nil {
		// An owner with a mark has no such middleware, or is too old to report. A refusal is the middleware's
		// own. Any other response comes from a cache, or from middleware that discards the handler's headers.
		if isMarked || resp.StatusCode >= http.StatusMultipleChoices {
			return nil
		}
		return errNeedsOutermost
	}
	limit := min(size, writtenBytesMax)
	if isWhole {
		limit++ // which finds an addition
	}
	body := &prefetchedBody{ReadCloser: resp.Body}
	resp.Body = body
	if _, body.err = body.start.ReadFrom(io.LimitReader(body.ReadCloser, limit)); body.err != nil {
		return nil // the client sees that the response is cut
	}
	if int64(body.start.Len()) != size || crc32.ChecksumIEEE(body.start.Bytes()) != checksum {
		return errNeedsOutermost
	}
	resp.Body = &checkedBody{ReadCloser: body, req: req, resp: resp}
	return nil
}

// checkedBody fails at its end if it differs from the report in the trailer. The response is then cut.
type checkedBody struct {
	io.ReadCloser
	req  *http.Request
	resp *http.Response
	read bodyDigest
}

func (b *checkedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.read.add(p[:n])
	if err != io.EOF {
		return n, err
	}
	report := b.resp.Trailer.Get(headerWritten) // a response with a Content-Length may have none
	delete(b.resp.Trailer, headerWritten)
	if report != "" && report != b.read.format(true) {
		logError(b.req, errNeedsOutermost)
		return 0, errNeedsOutermost
	}
	return n, io.EOF
}

// cookieGuard aborts a response if the forwarder's middleware overrides a cookie of the owner, which belongs
// to the page. That shows only when the status can no longer be changed.
type cookieGuard struct {
	http.ResponseWriter
	req       *http.Request
	isAborted bool
}

func (w *cookieGuard) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *cookieGuard) WriteHeader(status int) {
	owners := (&http.Response{Header: w.Header()}).Cookies()
	w.ResponseWriter.WriteHeader(status)
	all := (&http.Response{Header: w.Header()}).Cookies()
	for _, added := range all[min(len(owners), len(all)):] {
		isOverridden := func(c *http.Cookie) bool { return c.Name == added.Name && c.Value != added.Value }
		if slices.ContainsFunc(owners, isOverridden) {
			w.isAborted = true
			logError(w.req, errNeedsOutermost)
			panic(http.ErrAbortHandler)
		}
	}
}

func (w *cookieGuard) FlushError() error {
	if w.isAborted {
		return errNeedsOutermost
	}
	return httpproxy.Flush(w.ResponseWriter)
}

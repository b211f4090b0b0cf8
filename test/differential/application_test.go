package differential

import (
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/proctest"
)

// payload is the source of all bodies. It has no period, so a checksum notices any lost part.
var payload = func() []byte {
	p := make([]byte, 16<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(p)
	for i := range p {
		p[i] = 'a' + p[i]%16
	}
	return p
}()

// digest reads r to its end, and describes what it has read.
func digest(r io.Reader) string {
	sum := crc32.NewIEEE()
	n, err := io.Copy(sum, r)
	if err != nil {
		return "broken"
	}
	return fmt.Sprintf("%d bytes, checksum %x", n, sum.Sum32())
}

// runs has each *run by the value of the header X-Run. All copies of the application are in this
// process, so a handler can report what it saw even if its response is lost.
var (
	runs   sync.Map
	lastID atomic.Int64
)

// run is one execution of an exchange.
type run struct {
	id      string
	handler http.HandlerFunc

	started, running atomic.Int64 // calls of the handler
	received         atomic.Int64 // bytes of the response that the client has, or -1 before its headers

	mu   sync.Mutex
	seen observation
}

func newRun() *run {
	r := &run{id: fmt.Sprint(lastID.Add(1)), seen: observation{}}
	r.received.Store(-1)
	return r
}

// handle makes the application serve the run's requests with h.
func (r *run) handle(h http.HandlerFunc) {
	r.handler = h
	runs.Store(r.id, r)
}

func (r *run) record(fact string, value any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.seen[fact] = fmt.Sprint(value)
}

func (r *run) recordHeader(what string, header map[string][]string) {
	for name, values := range header {
		if name == "Date" {
			r.record(what+" Date", "present")
		} else if name != "X-Run" {
			r.record(what+" "+name, fmt.Sprintf("%q", values))
		}
	}
}

// finish waits for the handler, and returns the observation.
func (r *run) finish() observation {
	r.record("handler returned", proctest.Eventually(func() bool { return r.running.Load() == 0 }))
	r.record("handler runs", r.started.Load())
	runs.Delete(r.id)
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.seen)
}

func runOf(req *http.Request) (*run, bool) {
	value, _ := runs.Load(req.Header.Get("X-Run"))
	r, ok := value.(*run)
	return r, ok
}

// application is the handler behind every path.
func application(w http.ResponseWriter, req *http.Request) {
	if r, ok := runOf(req); ok {
		r.running.Add(1)
		defer r.running.Add(-1)
		r.started.Add(1)
		r.handler(w, req)
	}
}

// serve is the handler's part of the exchange.
func (x exchange) serve(r *run, w http.ResponseWriter, req *http.Request) {
	r.record("request line", req.Method+" "+req.Host+req.RequestURI)
	r.record("request protocol", req.Proto)
	r.recordHeader("request header", req.Header)
	control := http.NewResponseController(w)
	if x.pause > 0 {
		_ = control.SetWriteDeadline(time.Time{})
	}
	if x.reading == readsFirst {
		x.readRequest(r, req)
	}
	if x.isDuplex() {
		_ = control.EnableFullDuplex()
	}
	x.writeHeader(w)
	if x.reading == readsDuplex {
		_ = control.Flush()
		x.readRequest(r, req)
	}
	x.writeParts(r, w)
	if x.reading == readsLast {
		_ = control.Flush()
		x.readRequest(r, req)
	}
	if x.trailer != "" {
		w.Header().Set(x.trailer, "42")
	}
	switch x.ending {
	case handlerAborts:
		panic(http.ErrAbortHandler)
	case leavesInResponse:
		r.record("handler canceled", proctest.Eventually(func() bool { return req.Context().Err() != nil }))
	}
}

func (x exchange) readRequest(r *run, req *http.Request) {
	if x.content == encodedForm || x.content == multipartForm {
		if file, header, err := req.FormFile("photo"); err == nil {
			r.record("request file", fmt.Sprint(header.Filename, header.Header, digest(file)))
			_ = file.Close()
		}
		r.record("request form", crc32.ChecksumIEEE([]byte(req.Form.Encode())))
	}
	r.record("request body", digest(req.Body))
	r.recordHeader("request trailer", req.Trailer)
}

func (x exchange) responseSize() (size int) {
	for _, part := range x.parts {
		size += part
	}
	return size
}

func (x exchange) writeHeader(w http.ResponseWriter) {
	header := w.Header()
	if x.hints {
		header.Set("Link", "</a.css>; rel=preload")
		w.WriteHeader(http.StatusEarlyHints)
		header.Del("Link")
	}
	for name, values := range x.responseHeader.Clone() {
		header[name] = values
	}
	if x.declareLength {
		header.Set("Content-Length", strconv.Itoa(x.responseSize()))
	}
	if x.trailer == "X-Sum" {
		header.Set("Trailer", x.trailer)
	}
	w.WriteHeader(x.status)
}

func (x exchange) writeParts(r *run, w http.ResponseWriter) {
	var sent int64
	for _, size := range x.parts {
		time.Sleep(x.pause)
		_, _ = w.Write(payload[len(payload)-size:])
		sent += int64(size)
		if !x.flush {
			continue
		}
		_ = http.NewResponseController(w).Flush()
		if !proctest.Eventually(func() bool { return r.received.Load() >= sent }) {
			r.record("flush", "did not reach the client")
			return
		}
	}
}

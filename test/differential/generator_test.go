package differential

import (
	"math/rand/v2"
	"net/http"
	"strings"
	"time"
)

// exchange describes what a client and a handler do.
type exchange struct {
	site  site
	http2 bool

	method         string
	key, rest      string // of the request target, as they are spelled
	header         http.Header
	content        content
	size           int // of the request's body
	chunked        bool
	requestTrailer bool
	slowClient     bool

	reading        reading
	hints          bool // the handler sends status 103
	status         int
	responseHeader http.Header // a name without values removes or suppresses the header
	parts          []int       // the sizes of the handler's writes
	flush          bool        // the handler flushes each part, and waits until the client has it
	declareLength  bool
	trailer        string        // the name under which the handler sets a trailer
	pause          time.Duration // before each part; the handler lifts the server's WriteTimeout
	ending         ending
}

// content is the media type of a request's body.
type content string

const (
	noBody        content = ""
	rawBytes      content = "application/octet-stream"
	gzipText      content = "text/plain"
	encodedForm   content = "application/x-www-form-urlencoded"
	multipartForm content = "multipart/form-data; boundary=" + boundary

	boundary = "boundary-of-the-form"
)

// reading is when a handler reads the request's body.
type reading string

const (
	readsFirst  reading = "first"
	readsDuplex reading = "after its response has begun"
	readsLast   reading = "after its response is complete"
	readsNever  reading = "never"
)

func (x exchange) isDuplex() bool { return x.reading == readsDuplex || x.reading == readsLast }

// endsBeforeUpload reports whether the response is complete before the handler reads the body.
func (x exchange) endsBeforeUpload() bool {
	return x.reading == readsLast || x.reading == readsDuplex && x.declareLength && x.responseSize() == 0
}

// ending is how an exchange ends.
type ending string

const (
	completes        ending = ""
	handlerAborts    ending = "the handler aborts"
	leavesInUpload   ending = "the client leaves during the upload"
	leavesInResponse ending = "the client leaves during the response"
)

var (
	methods = []string{"GET", "HEAD", "OPTIONS", "DELETE", "POST", "PUT", "PATCH", "PROPFIND"}
	keys    = []string{"7", "%37", "ann@example.com", "ann%40example.com", "eu%2F7", "100%25", "%c3%a9%20x", "a%2540b"}
	rests   = []string{
		"", "bids", "bids/", "bids?", "a%2Fb", "a;v=1,2", "%7Ea%c3%A9", "a:b@c*(d)", "a|b[1]", "a%2Fb|{é}",
		"?a=1&a=2&b", "?a=1;b=2", "?q=%zz", "?q=a+b%20c&r=/?", "?amount=3",
	}
	requestHeaders = []http.Header{
		{"User-Agent": {""}}, {"Accept-Encoding": {"gzip"}}, {"Accept-Encoding": {"gzip, identity"}},
		{"Cookie": {"a=1; b=2"}}, {"X-List": {"b", "a", "b"}}, {"X-Empty": {""}}, {"X_under": {"é"}},
		{"Authorization": {"Bearer x"}}, {"Te": {"trailers"}}, {"Range": {"bytes=0-1"}},
		{"X-Forwarded-For": {"192.0.2.1"}, "X-Forwarded-Proto": {"https"}, "Forwarded": {"for=192.0.2.1"}},
		{"Proxy-Authorization": {"Basic eA=="}},
	}
	responseHeaders = []http.Header{
		{"Content-Type": {"application/json"}}, {"Content-Type": {"text/event-stream"}}, {"Content-Type": nil},
		{"Set-Cookie": {"a=1", "b=2"}}, {"Location": {"../8/"}}, {"X-Empty": {""}}, {"Etag": {`"1"`}},
		{"Cache-Control": {"max-age=1"}}, {"X-Frame-Options": nil}, {"Date": nil},
	}
)

// generator makes random exchanges.
type generator struct{ *rand.Rand }

func pick[T any](g generator, values ...T) T { return values[g.IntN(len(values))] }

func (g generator) oneIn(n int) bool { return g.IntN(n) == 0 }

// size returns sizes around the buffers of net/http and berth.
func (g generator) size() int {
	if g.oneIn(20) {
		return pick(g, 1<<20, 1<<20+1, 3<<20, 16<<20)
	}
	return pick(g, 0, 1, 100, 2048, 4097, 40_000, 300_000, g.IntN(10_000))
}

func (g generator) header(choices []http.Header) http.Header {
	header := http.Header{}
	for range g.IntN(5) {
		for name, values := range pick(g, choices...) {
			header[name] = values
		}
	}
	return header
}

func (g generator) exchange() exchange {
	x := exchange{
		site:    pick(g, sites()...),
		http2:   g.oneIn(4),
		method:  pick(g, methods...),
		key:     pick(g, keys...),
		rest:    pick(g, rests...),
		header:  g.header(requestHeaders),
		reading: readsFirst,
	}
	if strings.Contains(x.rest, "|") {
		x.key = "7" // ServeMux itself misreads an encoded slash in such a path
	}
	if x.method[0] == 'P' || g.oneIn(8) {
		g.addBody(&x)
	}
	g.addResponse(&x)
	if x.site.name == "echo" && x.reading == readsDuplex && len(x.parts) == 0 {
		x.header.Del("Accept-Encoding") // the bare application would send a truncated response
	}
	hidesExpect := x.site.name == "otel" && (x.flush || x.responseSize() > 100) // it replaces the body
	if x.reading == readsNever && (hidesExpect || x.ending == handlerAborts) {
		x.header.Del("Expect") // the bare application would wait for the body, and its client for status 100
	}
	return x
}

func (g generator) addBody(x *exchange) {
	x.content = pick(g, rawBytes, rawBytes, rawBytes, gzipText, encodedForm, multipartForm)
	x.size = g.size()
	x.chunked = g.oneIn(2)
	x.requestTrailer = x.chunked && g.oneIn(3)
	x.slowClient = g.oneIn(4)
	if x.content != rawBytes {
		x.size = min(x.size, 3<<20) // net/http limits forms
	}
	switch streams := x.content == rawBytes && !x.site.buffered && x.method != "HEAD"; {
	case streams && g.oneIn(3):
		x.reading = readsDuplex
	case streams && x.chunked && x.size > 1 && g.oneIn(5):
		x.ending = leavesInUpload
	case streams && !x.http2 && g.oneIn(4): // over HTTP/2, a response ends only with its handler
		x.reading = readsLast
		x.header.Del("Accept-Encoding") // so does a compressed one
	case g.oneIn(4):
		x.reading = readsNever
		// net/http closes an HTTP/2 connection if trailers arrive for a stream that it has ended.
		x.requestTrailer = x.requestTrailer && !x.http2
	}
	if !x.isDuplex() && x.size > 0 && g.oneIn(4) {
		x.header.Set("Expect", "100-continue")
	}
}

func (g generator) addResponse(x *exchange) {
	x.responseHeader = g.header(responseHeaders)
	x.status = pick(g, 200, 200, 200, 201, 204, 302, 304, 404, 421, 429, 500, 503)
	if x.isDuplex() {
		x.status = 200 // after any other, an HTTP/2 client stops sending
	}
	// TimeoutHandler, chi's Compress and echo take an informational status for the final one.
	keepsFirstStatus := x.site.buffered || x.site.name == "chi" || x.site.name == "echo"
	x.hints = !keepsFirstStatus && g.oneIn(5)
	if x.status == 204 || x.status == 304 {
		x.responseHeader.Del("Content-Type") // there is no content
		return
	}
	for range g.IntN(4) {
		x.parts = append(x.parts, g.size())
	}
	x.declareLength = x.reading == readsLast || g.oneIn(3)
	if x.reading == readsDuplex && x.declareLength && x.responseSize() == 0 && !x.http2 {
		x.reading = readsLast // the headers are the whole response
		x.header.Del("Accept-Encoding")
	}
	if x.method == "HEAD" || x.site.buffered || x.ending != completes || x.reading == readsLast {
		return
	}
	x.flush = len(x.parts) > 0 && g.oneIn(2)
	switch {
	case x.declareLength:
	case x.responseSize() == 0 && x.site.name == "echo": // its Gzip would make a header of the trailer
	case x.flush && x.responseSize() > 0 && g.oneIn(3):
		x.ending = pick(g, handlerAborts, leavesInResponse)
		if x.reading == readsNever {
			x.ending = handlerAborts // net/http notices that a client has left only after the body
		}
	case x.flush && g.oneIn(3):
		x.trailer = http.TrailerPrefix + "X-Sum"
	case g.oneIn(4):
		x.trailer = "X-Sum"
	}
}

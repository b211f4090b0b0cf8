package firstrequest

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"strings"
	"time"
)

// Timeout is meant for a server's ReadTimeout and WriteTimeout. The slow exchanges outlast it.
const Timeout = 2 * time.Second

// Slow transfers have this many parts, and this gap between them. No part is due just at the Timeout.
const (
	parts = 5
	gap   = 900 * time.Millisecond
)

// exchange is a request, and the handler that serves it.
type exchange struct {
	method string
	header http.Header
	body   func() io.Reader // may be nil
	serve  func(w http.ResponseWriter, req *http.Request, seen *record)
}

var exchanges = map[string]exchange{
	"read":                         {"GET", nil, nil, echo},
	"write":                        {"POST", nil, text("a small body"), echo},
	"form":                         {"POST", formHeader, text("b=2&a=%31"), echoForm},
	"large upload":                 {"PUT", nil, text(strings.Repeat("0123456789", 150_000)), echo},
	"slow upload":                  {"PUT", nil, trickle, echo},
	"100 Continue":                 {"PUT", http.Header{"Expect": {"100-continue"}}, text("a small body"), echo},
	"early hints":                  {"GET", nil, nil, hintAndEcho},
	"early hints during an upload": {"PUT", nil, trickle, hintAndEcho},
	"slow write":                   {"POST", nil, text("a small body"), echoLate},
	"slow write without a timeout": {"POST", nil, text("a small body"), withoutTimeouts(echoLate)},
	"events":                       {"GET", nil, nil, sendEvents},
	"events without a timeout":     {"GET", nil, nil, withoutTimeouts(sendEvents)},
	"events for a write":           {"POST", nil, nil, sendEvents},
	"trailer":                      {"GET", nil, nil, sendTrailer},
	"WebSocket":                    {"GET", webSocketHeader, nil, sendFrames},
}

var (
	formHeader      = http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	webSocketHeader = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
)

func text(s string) func() io.Reader {
	return func() io.Reader { return strings.NewReader(s) }
}

// trickle returns the body of a slow client.
func trickle() io.Reader {
	r, w := io.Pipe()
	go func() {
		defer w.Close()
		for range parts {
			_, _ = w.Write(bytes.Repeat([]byte("x"), 8<<10)) // more than the transport buffers
			time.Sleep(gap)
		}
	}()
	return r
}

func echo(w http.ResponseWriter, req *http.Request, seen *record) {
	body, err := io.ReadAll(req.Body)
	seen.add("read failed: %t", err != nil)
	fmt.Fprintf(w, "%d bytes with checksum %x", len(body), crc32.ChecksumIEEE(body))
}

func echoForm(w http.ResponseWriter, req *http.Request, seen *record) {
	seen.add("form: %s", req.PostFormValue("a"))
	echo(w, req, seen)
}

func hintAndEcho(w http.ResponseWriter, req *http.Request, seen *record) {
	w.Header().Set("Link", "</style.css>; rel=preload")
	w.WriteHeader(http.StatusEarlyHints)
	echo(w, req, seen)
}

func echoLate(w http.ResponseWriter, req *http.Request, seen *record) {
	echo(w, req, seen)
	time.Sleep(parts * gap)
}

func withoutTimeouts(serve func(http.ResponseWriter, *http.Request, *record)) func(http.ResponseWriter, *http.Request, *record) {
	return func(w http.ResponseWriter, req *http.Request, seen *record) {
		LiftTimeouts(w)
		serve(w, req, seen)
	}
}

// LiftTimeouts removes the server's deadlines from a request, as the handler of a long transfer does.
func LiftTimeouts(w http.ResponseWriter) {
	controller := http.NewResponseController(w)
	_ = controller.SetReadDeadline(time.Time{})
	_ = controller.SetWriteDeadline(time.Time{})
}

func sendEvents(w http.ResponseWriter, _ *http.Request, seen *record) {
	w.Header().Set("Content-Type", "text/event-stream")
	for i := range parts {
		fmt.Fprintf(w, "data: %d\n\n", i)
		seen.add("flush %d failed: %t", i, http.NewResponseController(w).Flush() != nil)
		time.Sleep(gap)
	}
}

func sendTrailer(w http.ResponseWriter, req *http.Request, seen *record) {
	w.Header().Set("Trailer", "Checksum")
	echo(w, req, seen)
	w.Header().Set("Checksum", "7")
}

// sendFrames accepts a WebSocket, and sends text messages and a close frame.
func sendFrames(w http.ResponseWriter, _ *http.Request, seen *record) {
	conn, _, err := http.NewResponseController(w).Hijack()
	seen.add("hijack failed: %t", err != nil)
	if err != nil {
		return
	}
	defer conn.Close()
	fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	for i := range parts {
		_, err := fmt.Fprintf(conn, "\x81\x01%d", i)
		seen.add("frame %d failed: %t", i, err != nil)
		time.Sleep(gap)
	}
	fmt.Fprint(conn, "\x88\x02\x03\xe8")
}

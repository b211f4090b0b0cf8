//go:build linux

package agent

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"
)

// post sends a request whose last headers and body are rest, and returns the response's status.
func (a *labAgent) post(path, rest string) int {
	l := a.lab
	conn, err := l.dialFrom("user")(l.Context(), "", a.config.Listen)
	if err != nil {
		l.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	go func() { _, _ = fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: a\r\n%s", path, rest) }()
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		l.Fatal(err)
	}
	return resp.StatusCode
}

func TestMalformedBodyIsClientError(t *testing.T) {
	runLab(t, func(l *lab) {
		owner := l.newAgent("a1")
		owner.serve = func(_ http.ResponseWriter, req *http.Request) {
			if _, _ = io.Copy(io.Discard, req.Body); req.Method == http.MethodPost {
				panic(http.ErrAbortHandler)
			}
		}
		for _, a := range []*labAgent{owner, l.startPair(owner)} {
			for body, want := range map[string]int{
				"zz\r\n":                        400,
				"1\r\na\r\nzz\r\n":              400,
				"1\r\nabc\r\n0\r\n\r\n":         400,
				"1\r\na\r\n0\r\nnot it\r\n\r\n": 400,
				"1\r\na\r\n0\r\n\r\n":           502,
			} {
				if got := a.post("/docs/1", "Transfer-Encoding: chunked\r\n\r\n"+body); got != want {
					l.Errorf("%q at %s: got %d, want %d", body, a.name, got, want)
				}
			}
		}
	})
}

func TestInterruptedUploadIsNoClientError(t *testing.T) {
	runLab(t, func(l *lab) {
		owner := l.newAgent("a1")
		owner.serve = func(_ http.ResponseWriter, req *http.Request) { _, _ = io.Copy(io.Discard, req.Body) }
		l.startPair(owner)
		time.AfterFunc(time.Second, owner.shutDown)
		if got := owner.post("/docs/1", "Content-Length: 9\r\n\r\npart"); got < http.StatusInternalServerError {
			l.Errorf("got %d, want a server error", got)
		}
	})
}

// Package firstrequest has the exchanges with which tests check that a key's first request behaves like
// its later ones. The first takes another path: it begins to be forwarded, until the process turns out
// to be the key's new owner. The exchanges are slow, so run them in virtual time.
package firstrequest

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"slices"
	"strings"
	"sync"
	"time"
)

// Names returns the names of the exchanges that a version of HTTP can carry.
func Names(isHTTP2 bool) []string {
	names := slices.Sorted(maps.Keys(exchanges))
	return slices.DeleteFunc(names, func(name string) bool { return isHTTP2 && name == "WebSocket" })
}

// record is what one side has seen of an exchange.
type record struct {
	mu    sync.Mutex
	lines []string
}

func (r *record) add(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, fmt.Sprintf(format, args...))
}

func (r *record) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Join(r.lines, "\n\t")
}

// App is an application and its client. The zero value is ready for use.
type App struct {
	records sync.Map // of the handlers, by path
}

const exchangeHeader = "Exchange"

// ServeHTTP serves a request of [App.Send].
func (a *App) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	stored, _ := a.records.Load(req.URL.Path)
	seen := stored.(*record)
	seen.add("%s %s with length %d and %v", req.Proto, req.Method, req.ContentLength, req.Header)
	prepared := w.Header().Clone()
	prepared.Del("Berth-Accepted") // whether a hop needs that mark depends on its connection
	seen.add("response headers: %v", prepared)
	exchanges[req.Header.Get(exchangeHeader)].serve(w, req, seen)
	seen.add("canceled: %t", req.Context().Err() != nil)
}

// Dial opens a connection to a server.
type Dial func(ctx context.Context, network, address string) (net.Conn, error)

// Result is what the client and the handler have seen of an exchange.
type Result struct {
	text string
	// HasFailed indicates that the client got a server's error, or no complete response.
	HasFailed bool
}

func (r Result) String() string { return r.text }

// Send runs an exchange on a new connection. Concurrent calls need different paths.
func (a *App) Send(dial Dial, isHTTP2 bool, url, name string) (result Result) {
	x := exchanges[name]
	var body io.Reader
	if x.body != nil {
		body = x.body()
	}
	var client, handler record
	trace := &httptrace.ClientTrace{Got1xxResponse: func(status int, header textproto.MIMEHeader) error {
		client.add("status %d with %v", status, header)
		return nil
	}}
	req, err := http.NewRequestWithContext(httptrace.WithClientTrace(context.Background(), trace), x.method, url, body)
	if err != nil {
		panic(err)
	}
	maps.Copy(req.Header, x.header)
	req.Header.Set(exchangeHeader, name)
	a.records.Store(req.URL.Path, &handler)

	transport := &http.Transport{DialContext: dial, ExpectContinueTimeout: time.Minute, Protocols: new(http.Protocols)}
	transport.Protocols.SetHTTP1(!isHTTP2)
	transport.Protocols.SetUnencryptedHTTP2(isHTTP2)
	defer transport.CloseIdleConnections()
	if resp, err := transport.RoundTrip(req); err != nil {
		client.add("no response")
		result.HasFailed = true
	} else {
		result.HasFailed = recordResponse(&client, resp)
	}
	time.Sleep(2 * parts * gap) // the handler may outlast its client
	result.text = fmt.Sprintf("client:\n\t%v\nhandler:\n\t%v", &client, &handler)
	return result
}

func recordResponse(client *record, resp *http.Response) (hasFailed bool) {
	defer resp.Body.Close()
	resp.Header.Del("Date")
	client.add("status %d with %v; closes: %t", resp.StatusCode, resp.Header, resp.Close)
	body, err := io.ReadAll(resp.Body)
	client.add("body %q; cut: %t; trailer %v", body, err != nil, resp.Trailer)
	return err != nil || resp.StatusCode >= http.StatusInternalServerError
}

package differential

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	coder "github.com/coder/websocket"
	gorilla "github.com/gorilla/websocket"

	"github.com/berth/berth/internal/proctest"
)

// A WebSocket server echoes messages of these sizes, and then closes with closeCode.
var messageSizes = []int{0, 125, 126, 70_000}

const closeCode = 4001

func serveCoder(w http.ResponseWriter, r *http.Request) {
	conn, err := coder.Accept(w, r, &coder.AcceptOptions{Subprotocols: []string{"bids"}, CompressionMode: coder.CompressionNoContextTakeover})
	if err != nil {
		return
	}
	conn.SetReadLimit(-1)
	for range messageSizes {
		if kind, message, err := conn.Read(r.Context()); err == nil {
			_ = conn.Write(r.Context(), kind, message)
		}
	}
	_ = conn.Close(closeCode, "sold")
}

func serveGorilla(w http.ResponseWriter, r *http.Request) {
	conn, err := (&gorilla.Upgrader{Subprotocols: []string{"bids"}}).Upgrade(w, r, http.Header{"Set-Cookie": {"a=1"}})
	if err != nil {
		return
	}
	defer conn.Close()
	for range messageSizes {
		if kind, message, err := conn.ReadMessage(); err == nil {
			_ = conn.WriteMessage(kind, message)
		}
	}
	_ = conn.WriteControl(gorilla.CloseMessage, gorilla.FormatCloseMessage(closeCode, "sold"), time.Time{})
	_, _, _ = conn.ReadMessage() // the client's close frame
}

func testWebSockets(t *testing.T, bare string, paths []path) {
	var running sync.WaitGroup
	for _, s := range sites() {
		if s.buffered {
			continue
		}
		for library, handler := range map[string]http.HandlerFunc{"coder": serveCoder, "gorilla": serveGorilla} {
			x := exchange{site: s, key: "7", rest: library}
			running.Go(func() {
				compare(t, bare, paths, x, func(address string) observation {
					r := newRun()
					r.handle(handler)
					if err := x.chat(r, address); coder.CloseStatus(err) != closeCode {
						t.Errorf("%s under %v: got %v, want close code %d", library, s, err, closeCode)
					}
					return r.finish()
				})
			})
		}
	}
	running.Wait()
}

// chat is the client of a WebSocket. It returns the error that ends it.
func (x exchange) chat(r *run, address string) error {
	ctx, cancel := context.WithTimeout(context.Background(), proctest.Timeout)
	defer cancel()
	conn, resp, err := coder.Dial(ctx, "ws://"+address+"/lots/7/"+x.rest, &coder.DialOptions{
		HTTPClient: &http.Client{Transport: http1}, Host: x.site.String(), HTTPHeader: http.Header{"X-Run": {r.id}},
		Subprotocols: []string{"bids"}, CompressionMode: coder.CompressionNoContextTakeover,
	})
	if err != nil {
		return err
	}
	defer conn.CloseNow()
	conn.SetReadLimit(-1)
	resp.Header.Del("Sec-WebSocket-Accept") // it is random, and Dial has checked it
	r.recordHeader("response header", resp.Header)
	for _, size := range messageSizes {
		_ = conn.Write(ctx, coder.MessageText, payload[:size]) // Read fails too
		kind, message, err := conn.Read(ctx)
		r.record(fmt.Sprint("message of ", size), fmt.Sprint(kind, digest(bytes.NewReader(message)), err))
	}
	_, _, err = conn.Read(ctx)
	return err
}

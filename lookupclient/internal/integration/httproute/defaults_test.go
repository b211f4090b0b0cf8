package httproute_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/placement"
)

// pastDefaults is longer than the default HandlerTimeout and IdleTimeout.
const pastDefaults = 11 * time.Minute

// storedKind returns a kind that gets those defaults.
func storedKind() lookupclient.Kind {
	s := &lookupclient.State[int]{
		Claim: func(context.Context, placement.Identity, placement.Epoch) (int, error) { return 0, nil },
		Write: func(context.Context, placement.Identity, placement.Epoch, int) error { return nil },
	}
	return s.Kind(lookupclient.Kind{})
}

// serveEcho upgrades the connection, and lets run start the function that serves it.
func serveEcho(run func(func())) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: chat\r\n\r\n")
		run(func() {
			defer conn.Close()
			_, _ = io.Copy(conn, conn)
		})
	}
}

func TestDefaults_QuietSocketStaysOpen(t *testing.T) {
	for name, run := range map[string]func(func()){
		"in its turn":       func(serve func()) { serve() },
		"after its handler": func(serve func()) { go serve() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				router := &httproute.Router{}
				resp, err := serveInMemory(t, router, &http.Server{}, storedKind(), serveEcho(run)).Get("http://m/")
				if err != nil {
					t.Fatal(err)
				}
				socket := resp.Body.(io.ReadWriteCloser)
				time.Sleep(pastDefaults)
				fmt.Fprint(socket, "x")
				if _, err := socket.Read(make([]byte, 1)); err != nil {
					t.Errorf("got %v, want the echo", err)
				}
				_ = socket.Close()
				time.Sleep(pastDefaults)
				if held := router.Member.State().Held; held != 0 {
					t.Errorf("got %d activations long after the socket has closed, want none", held)
				}
			})
		})
	}
}

func TestDefaults_LongStreamYieldsItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		router := &httproute.Router{}
		resp, err := serveInMemory(t, router, &http.Server{}, storedKind(), serveEcho(func(serve func()) { serve() })).Get("http://m/")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		time.Sleep(pastDefaults)
		if err := router.Member.Do(t.Context(), cart("1"), 0, func(context.Context, *lookupclient.Activation) error { return nil }); err != nil {
			t.Errorf("got %v, want a turn", err)
		}
	})
}

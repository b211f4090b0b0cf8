package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/placement"
)

// startShop joins a shop to a new cluster of one server, and serves it on a loopback port.
func startShop(t *testing.T) (*shop, *httproute.Router) {
	t.Helper()
	db, err := openSQLite(filepath.Join(t.TempDir(), "carts.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	if err := createTables(t.Context(), db); err != nil {
		t.Fatal(err)
	}
	s := &shop{name: "shop-1", db: db}
	process := &service.Service{Listen: "127.0.0.1:0", Client: lookuptest.Start(t, lookuptest.Config{Servers: 1}).Config("shop-1")}
	s.register(process)
	results, handler := make(chan error, 2), process.Handler
	process.Handler = func(mux *http.ServeMux) http.Handler {
		results <- nil // it has joined
		return handler(mux)
	}
	go func() { results <- process.Run(t.Context()) }()
	if err := <-results; err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { <-results })
	return s, process.Router()
}

// A subscriber gets the current items and each change, and does not block the cart's requests.
func TestEvents(t *testing.T) {
	t.Parallel()
	_, router := startShop(t)
	url := "http://" + router.Member.Address()
	client := &http.Client{Timeout: time.Minute}
	stream, err := client.Get(url + "/events/42")
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	for _, want := range []string{`[]`, `["tea"]`, `["tea","tea"]`} {
		var got string
		if _, err := fmt.Fscanf(stream.Body, "data: %s\n\n", &got); err != nil || got != want {
			t.Fatalf("got the event %s, %v; want %s", got, err, want)
		}
		response, err := client.Post(url+"/carts/42", "text/plain", strings.NewReader("tea"))
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
	}
}

// A client that disconnects during a write does not stop the cart's activation.
func TestServe_ClientDisconnects(t *testing.T) {
	t.Parallel()
	s, router := startShop(t)
	member := router.Member
	w := httptest.NewRecorder()
	err := router.Client.Reach(t.Context(), placement.Identity{Kind: kind, Key: "42"}, func(ctx context.Context, p lookupclient.Placement) error {
		return member.Do(ctx, p.Identity, p.Epoch, func(ctx context.Context, a *lookupclient.Activation) error {
			ctx, disconnect := context.WithCancel(ctx)
			disconnect()
			s.serve(w, httptest.NewRequestWithContext(ctx, http.MethodPost, "/carts/42", strings.NewReader("apples")), a)
			select {
			case <-a.Stopping():
				t.Error("the activation is stopping")
			default:
			}
			return nil
		})
	})
	if err != nil || w.Code != http.StatusOK {
		t.Errorf("got status %d, %v; want 200", w.Code, err)
	}
}

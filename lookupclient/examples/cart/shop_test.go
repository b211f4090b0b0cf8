package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

// A client that disconnects during a write does not stop the cart's activation.
func TestServe_ClientDisconnects(t *testing.T) {
	t.Parallel()
	db, err := openSQLite(filepath.Join(t.TempDir(), "carts.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := createTables(t.Context(), db); err != nil {
		t.Fatal(err)
	}
	s, client := &shop{name: "shop-1", db: db}, lookuptest.Start(t, lookuptest.Config{Servers: 1}).Client()
	router, err := s.join(t.Context(), client, "shop-1:80")
	if err != nil {
		t.Fatal(err)
	}
	member := router.Member
	defer member.Close()
	w := httptest.NewRecorder()
	err = client.Reach(t.Context(), placement.Identity{Kind: kind, Key: "42"}, func(ctx context.Context, p lookupclient.Placement) error {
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

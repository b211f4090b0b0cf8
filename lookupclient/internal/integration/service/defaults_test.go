package service_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service/servicetest"
)

func TestRun_TakesAddressesFromTheEnvironment(t *testing.T) {
	listen, peer, admin := freeport.Address(t), freeport.Address(t), freeport.Address(t)
	t.Setenv("BERTH_LISTEN", listen)
	t.Setenv("BERTH_PEER_LISTEN", peer)
	t.Setenv("BERTH_ADMIN_LISTEN", admin)
	c := newCluster(t)

	s := newService(c, "first")
	s.Listen = freeport.Address(t) // the program's own setting wins
	own := s.Listen
	url, stop := start(t, s)
	if url != "http://"+peer {
		t.Fatalf("got the member's address %s, want %s", url, peer)
	}
	want(t, get(nil, "http://"+own+"/carts/1"), "200 first")
	want(t, get(nil, "http://"+admin+"/readyz"), "200")
	resp := must(http.Get("http://" + admin + "/metrics"))
	defer resp.Body.Close()
	if metrics := string(must(io.ReadAll(resp.Body))); !strings.Contains(metrics, "berth_member_") {
		t.Errorf("got the metrics %.200q, want those of the member", metrics)
	}
	if err := stop(); err != nil {
		t.Fatal(err)
	}

	s = newService(c, "second")
	s.Listen = ""
	start(t, s)
	want(t, get(nil, "http://"+listen+"/carts/1"), "200 second")
}

func TestRun_NamesAnInvalidVariable(t *testing.T) {
	c := newCluster(t)
	for name, value := range map[string]string{"BERTH_RUN_DIR": t.TempDir() + "/missing", "BERTH_PEER_LISTEN": "8081"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, value)
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second) // in case the service starts
			defer cancel()
			err := newService(c, "first").Run(ctx)
			if !errors.Is(err, lookupclient.ErrInvalid) || !strings.Contains(err.Error(), name) {
				t.Errorf("got %v, want ErrInvalid with the variable's name", err)
			}
			// A test runs whatever the developer's shell has set.
			want(t, get(nil, servicetest.Start(t, c, "tested", newService(c, "tested")).URL+"/carts/1"), "200 tested")
		})
	}
}

func TestRun_NamesTheVariableOfATakenPort(t *testing.T) {
	c := newCluster(t)
	first := newShop("first")
	servicetest.Start(t, c, "first", first)
	t.Setenv("BERTH_ADMIN_LISTEN", first.PeerListen)
	if err := newService(c, "second").Run(t.Context()); err == nil || !strings.Contains(err.Error(), "BERTH_ADMIN_LISTEN") {
		t.Errorf("got %v, want an error with the variable's name", err)
	}
}

func TestPeerListen_RejectsARequestOfNoRouter(t *testing.T) {
	s := newShop("first")
	servicetest.Start(t, newCluster(t), "first", s)
	for _, path := range []string{"/carts/1/refund", "/carts/1/"} {
		got := get(nil, "http://"+s.PeerListen+path, "User", "ann")
		if !strings.HasPrefix(got, "421") || !strings.Contains(got, "point your load balancer at Listen") {
			t.Errorf("%s: got %q, want status 421 with the remedy", path, got)
		}
	}
	if got := get(nil, "http://"+s.PeerListen+"/healthz"); strings.HasPrefix(got, "421") {
		t.Errorf("a health check: got %q, want the application's response", got)
	}
}

package service_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/internal/testing/peerconns"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/placement"
)

// The rule: a process opens connections to a peer only as its work needs them, also in a stop or a backlog.

type portLayout struct{ hasPeerPort, hasTLS bool }

func forEachLayout(t *testing.T, test func(*testing.T, portLayout)) {
	for name, layout := range map[string]portLayout{
		"one port": {}, "one port with TLS": {hasTLS: true},
		"two ports": {hasPeerPort: true}, "two ports with TLS": {hasPeerPort: true, hasTLS: true},
	} {
		t.Run(name, func(t *testing.T) { test(t, layout) })
	}
}

// peerPair is an owner behind a relay, and a process that forwards to it.
type peerPair struct {
	owner, forwarder *service.Service
	relay            *peerconns.Relay
	user             *http.Transport
	scheme           string // of the users' ports
}

// newPeerPair prepares the two processes.
func newPeerPair(t *testing.T, layout portLayout) *peerPair {
	c := newCluster(t)
	p := &peerPair{owner: newService(c, "owner"), forwarder: newService(c, "forwarder"), user: &http.Transport{}, scheme: "http"}
	files := issuer(t)("shop", mtls.Profile{Role: role.Member})
	for _, s := range []*service.Service{p.owner, p.forwarder} {
		s.Listen = freeport.Address(t)
		if layout.hasPeerPort {
			s.PeerListen = freeport.Address(t)
		}
		if layout.hasTLS {
			s.Trust = trustOf(t, files)
		}
	}
	if layout.hasTLS && !layout.hasPeerPort {
		p.user, p.scheme = trustOf(t, files).Transport(), "https"
	}
	peerPort := p.owner.Listen
	if layout.hasPeerPort {
		peerPort = p.owner.PeerListen
	}
	p.relay = peerconns.NewRelay(t, "127.0.0.1:0", peerPort)
	p.owner.Member.Address = p.relay.Address()
	p.owner.ShutdownDelay = time.Millisecond
	return p
}

// get requests a cart at a process, and reports whether the response closes its connection.
func (p *peerPair) get(ctx context.Context, at *service.Service, key string) (closes bool, _ error) {
	resp, err := p.user.RoundTrip(must(http.NewRequestWithContext(ctx, "GET", p.scheme+"://"+at.Listen+"/carts/"+key, nil)))
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); string(body) != "owner" {
		return false, fmt.Errorf("got %q and %v, want the response of the owner", body, err)
	}
	return resp.Close, nil
}

func (p *peerPair) forward(ctx context.Context) error {
	_, err := p.get(ctx, p.forwarder, "stays")
	return err
}

// startForwarder places a key on the owner, and then starts the second process.
func (p *peerPair) startForwarder(t *testing.T) {
	must(p.get(t.Context(), p.owner, "stays"))
	start(t, p.forwarder)
	t.Cleanup(p.user.CloseIdleConnections)
	if err := p.forward(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// beginStop returns once the owner closes its users' connections.
func (p *peerPair) beginStop(t *testing.T, stop func() error) {
	go stop()
	t.Cleanup(p.owner.Router().Member.Close) // instead of waiting for the stop
	proctest.Await(t, "the owner closes no user's connection", func() bool { return must(p.get(t.Context(), p.owner, "stays")) })
}

func TestConnections_Linger(t *testing.T) {
	forEachLayout(t, func(t *testing.T, layout portLayout) {
		p := newPeerPair(t, layout)
		p.owner.Member.Linger = time.Hour
		_, stop := start(t, p.owner)
		p.startForwarder(t)
		p.beginStop(t, stop)
		p.relay.WantReuse(t, p.forward)
	})
}

func TestConnections_HandOver(t *testing.T) {
	forEachLayout(t, func(t *testing.T, layout portLayout) {
		t.Parallel()
		const busyKeys = 100
		p := newPeerPair(t, layout)
		p.owner.Member.HandOver, p.owner.Member.LeaveRate = time.Hour, 1 // one key a second
		p.owner.Member.Name = "owner"
		_, stop := start(t, p.owner)
		for _, pause := range []time.Duration{0, 1100 * time.Millisecond} {
			time.Sleep(pause)
			for key := range busyKeys {
				must(p.get(t.Context(), p.owner, fmt.Sprint(key)))
			}
		}
		p.startForwarder(t) // its key is not busy, unless the machine is so slow that it is one among a hundred
		p.beginStop(t, stop)
		proctest.Await(t, "no key is handed over", func() bool {
			for key := range busyKeys {
				at, err := p.forwarder.Router().Client.Lookup(t.Context(), placement.Identity{Kind: "cart", Key: fmt.Sprint(key)})
				if err == nil && at.Member != "owner" {
					return true
				}
			}
			return false
		})
		p.relay.WantReuse(t, p.forward)
	})
}

func TestConnections_Backlog(t *testing.T) {
	forEachLayout(t, func(t *testing.T, layout portLayout) {
		p := newPeerPair(t, layout)
		start(t, p.owner)
		p.startForwarder(t)
		if layout.hasTLS {
			p.relay.WantFewHandshakes(t, p.forward)
		} else {
			p.relay.WantNoLimit(t, p.forward)
		}
	})
}

// A peer that is behind still sends requests for the keys that have left. If each rejection closed its
// connection, the handshakes could keep those requests waiting until the port closes under them.
func TestConnections_AfterTheLastKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, false, "owner")
		f.cancels["owner"]()
		time.Sleep(time.Second) // half of the ShutdownDelay

		late := must(http.NewRequest("GET", "http://owner:81/notes/1", nil))
		late.Header.Set("Berth-Route", "note/1;epoch=1;attempt=late")
		resp := must(f.users.Do(late))
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusMisdirectedRequest || resp.Close {
			t.Errorf("got status %d, and closes the connection: %t; want 421 and false", resp.StatusCode, resp.Close)
		}
	})
}

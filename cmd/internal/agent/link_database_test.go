//go:build linux

package agent

import (
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

var watchingState = link.Hello{Kind: "doc", Table: "berth_state", TableID: "7", WatchesDatabase: true}

func TestLink_ReportsLostWritesAndReleasesKey(t *testing.T) {
	runLab(t, func(l *lab) {
		var epochs sync.Map
		var hasGoneBack atomic.Bool
		a := l.newLinkAgent("a1", &epochs).start()
		s := a.openState("state", watchingState, func(_ *fakeState, call link.Frame) link.Frame {
			return link.Frame{HasGoneBack: call.Op == "history" && hasGoneBack.Swap(false), Keys: []string{"1"}}
		})
		s.want("", link.OpServe, forRequest)
		first := a.activate(&epochs, "1")
		warns := func() bool {
			status, err := apiv1.NewClusterClient(l.cluster.Client().Conn()).Status(l.Context(), &apiv1.StatusRequest{})
			return err == nil && strings.Contains(status.String(), "LOST_WRITES")
		}
		if time.Sleep(time.Minute); warns() {
			t.Fatal("a false alarm")
		}

		hasGoneBack.Store(true)
		s.want("", link.OpRelease, first)
		l.awaitEvent("state ended 1")
		if next := a.activate(&epochs, "1"); next.Epoch <= first.Epoch {
			t.Errorf("the released key has the epoch %d after %d", next.Epoch, first.Epoch)
		}
		if time.Sleep(15 * time.Second); !warns() {
			t.Error("the status has no warning")
		}
	})
}

// fakeDatabase replies to the agent's checks. Its State notices an outage only if it is busy.
type fakeDatabase struct {
	isDown, isBusy atomic.Bool
	stalls         bool // every third reply is late
	calls          atomic.Int64
}

func (d *fakeDatabase) handle(_ *fakeState, call link.Frame) link.Frame {
	if d.stalls && d.calls.Add(1)%3 == 0 {
		time.Sleep(500 * time.Millisecond)
	}
	if call.Op == "probe" && d.isDown.Load() {
		return link.Frame{Error: "connection refused"}
	}
	return link.Frame{IsFailing: d.isDown.Load() && d.isBusy.Load()}
}

func TestLink_KeysLeaveServiceWithoutDatabase(t *testing.T) {
	for _, c := range []struct {
		name                         string
		isPeerDown, hasHooks, stalls bool
		wantMove                     bool
	}{
		{name: "to a healthy peer", wantMove: true},
		{name: "although the service often stalls", stalls: true, wantMove: true},
		{name: "not to an idle peer without the database", isPeerDown: true},
		{name: "not with hooks", hasHooks: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			runLab(t, func(l *lab) {
				var epochs sync.Map
				own, peers := fakeDatabase{stalls: c.stalls}, fakeDatabase{}
				a := l.newLinkAgent("a1", &epochs)
				if c.hasHooks {
					a = l.newAgent("a1")
				}
				a.start().openState("own", watchingState, own.handle).want("", link.OpServe, forRequest)
				a.want(http.StatusOK, "PUT", "/docs/1")
				l.newLinkAgent("a2", &epochs).start().openState("peer", watchingState, peers.handle)

				own.isDown.Store(true)
				own.isBusy.Store(true)
				peers.isDown.Store(c.isPeerDown)
				time.Sleep(time.Minute)
				a.want(http.StatusOK, "PUT", "/docs/1")
				placed, err := l.cluster.Client().Lookup(l.Context(), placement.Identity{Kind: "doc", Key: "1"})
				if hasMoved := placed.Member == "a2"; err != nil || hasMoved != c.wantMove || a.isReady() == c.wantMove {
					t.Fatalf("the owner is %s (%v), and the readiness of a1 is %v", placed.Member, err, a.isReady())
				}
				own.isDown.Store(false)
				l.await("the recovery", a.isReady)
			})
		})
	}
}

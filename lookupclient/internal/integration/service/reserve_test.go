package service_test

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/service"
)

func TestMaxInFlight_ShedsOnlyTheCallOfAnOrdinaryHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, true, "w2")
		var lost, healthy string
		var shedCalls atomic.Int64
		callBoth := func(ctx context.Context, router *httproute.Router) {
			before := callNote(ctx, router, healthy)
			err := callNote(ctx, router, lost)
			after := callNote(ctx, router, healthy)
			if before != nil || after != nil || !errors.Is(err, httproute.ErrNotHandled) {
				t.Errorf("got %v, %v and %v, want only the second call to fail", before, err, after)
			}
			shedCalls.Add(1)
		}
		f.configure = func(s *service.Service) {
			s.Handler = func(routes *http.ServeMux) http.Handler {
				routes.HandleFunc("/page", func(_ http.ResponseWriter, req *http.Request) { callBoth(req.Context(), s.Router()) })
				return routes
			}
		}
		f.start("w1")
		lost, healthy = f.placeOn("w2", 1)[0], f.placeOn("w1", 1)[0]
		f.lose("w2")
		for range smallLimit {
			f.tasks.Go(func() { f.sendTo("w1", http.MethodGet, "/page", nil) })
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(3 * time.Second)
		got := f.sendTo("w1", http.MethodGet, healthy, nil)
		if got != "200 0" || shedCalls.Load() != smallLimit/5 {
			t.Errorf("got %q and %d shed calls, want 200 and a fifth of the limit", got, shedCalls.Load())
		}
		time.Sleep(fleetLease)
	})
}

// Neither of two kinds fills half of the limit, but together they would fill all of it.
func TestMaxInFlight_HangingKindsLeaveRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, true)
		f.configure = func(s *service.Service) {
			s.Host("draft", lookupclient.Kind{Activate: f.loadNote})
			s.Handle("/drafts/{key}", "draft", f.serveNote)
		}
		f.start("w1")
		running := f.placeOn("w1", 1)[0]
		f.tasks.Go(func() { f.db.suffer(locked, 8*time.Second) })
		for i := range 2 * smallLimit {
			hanging := f.newPath([]string{"notes", "drafts"}[i%2])
			f.tasks.Go(func() { f.send(http.MethodGet, hanging, nil) })
			time.Sleep(110 * time.Millisecond)
			for _, path := range []string{running, f.newPath("rooms")} {
				if got := f.send(http.MethodGet, path, nil); got != "200 0" && got != "200 " {
					t.Errorf("%s: got %q, want 200", path, got)
				}
			}
		}
		time.Sleep(5 * time.Second)
	})
}

// If a load balancer knows the owners, all requests for a busy key arrive at one process.
func TestMaxInFlight_BusyKeyLeavesRoomAtItsOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, true)
		f.configure = func(s *service.Service) {
			s.HealthCheck = nil
			note := s.Member.Kinds["note"]
			note.MaxQueued = smallLimit / 2
			s.Member.Kinds["note"] = note
		}
		f.start("w1")
		paths := f.placeOn("w1", smallLimit/2-1)
		busy, others := paths[0], paths[1:]
		f.db.pool.Store(newPool(smallLimit, 100*time.Millisecond))
		var requests sync.WaitGroup
		requests.Go(func() { f.flood(100, 3*time.Second, queriesOf([]string{busy})) })
		time.Sleep(2 * time.Second)
		for _, path := range others { // together, they need nearly half of the limit
			requests.Go(func() {
				if got := f.send(http.MethodGet, path+"?query", nil); got != "200 " {
					t.Errorf("%s: got %q, want 200", path, got)
				}
			})
			time.Sleep(time.Millisecond)
		}
		requests.Wait()
		f.db.pool.Store(nil)
	})
}

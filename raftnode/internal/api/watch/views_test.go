package watch

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/raftnode/internal/consensus/events"
	"github.com/berth/berth/snapshot"
)

// fullViews returns a watcher whose service has no room for another view, and the pins that fill
// it.
func fullViews(t *testing.T) (*watcher, *restoring, []*watchPin) {
	g := &restoring{}
	w := &watcher{service: New(Config{}), source: g, ring: &events.Ring{}}
	var pins []*watchPin
	for range watchViewsMax {
		g.view = &snapshot.View{Index: uint64(len(pins))}
		p, err := w.pin(t.Context(), true)
		if err != nil {
			t.Fatal(err)
		}
		pins = append(pins, p)
	}
	g.view = &snapshot.View{Index: watchViewsMax}
	return w, g, pins
}

// However many watchers never read, each new one gets a current view within stallTimeout.
func TestWatchViews_StalledReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, g, _ := fullViews(t)
		start, done := time.Now(), make(chan *watchPin)
		for range 500 {
			go func() {
				p, _ := w.pin(t.Context(), true)
				done <- p
			}()
		}
		for range 500 {
			if p := <-done; p.view.Load() != g.view || time.Since(start) > stallTimeout {
				t.Fatalf("no current view after %v", time.Since(start))
			}
		}
		pinned := func() int {
			views := &w.service.views
			views.mu.Lock()
			defer views.mu.Unlock()
			return len(views.list)
		}
		if n := pinned(); n != watchViewsMax {
			t.Errorf("%d views are pinned, want %d", n, watchViewsMax)
		}
		synctest.Sleep(pinTTL)
		if n := pinned(); n != 0 {
			t.Errorf("%d views remain after their TTL, want 0", n)
		}
	})
}

// A view is not evicted while it is read, nor by a watcher that starts over.
func TestWatchViews_NoEviction(t *testing.T) {
	for _, reading := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			w, _, pins := fullViews(t)
			done := make(chan *watchPin, 1)
			go func() {
				p, _ := w.pin(t.Context(), reading)
				done <- p
			}()
			for range 10 {
				time.Sleep(stallTimeout / 3)
				for _, p := range pins {
					if p.view.Load() == nil {
						t.Fatalf("reading %v: a view was evicted", reading)
					}
					if reading {
						p.touch()
					}
				}
			}
			pins[3].release()
			synctest.Wait()
			if len(done) == 0 {
				t.Errorf("reading %v: the watcher did not take the free place", reading)
			}
		})
	}
}

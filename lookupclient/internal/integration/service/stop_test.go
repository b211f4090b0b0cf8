package service_test

import (
	"net/http"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/placement"
)

// startTwo starts a fleet whose notes save nothing, and which sets no duration of its stop unless change does.
// It returns the paths of busy notes on w1.
func startTwo(t *testing.T, busyNotes int, change func(*service.Service, *lookupclient.Kind)) (*fleet, []string) {
	f := newFleet(t, false)
	f.configure = func(s *service.Service) {
		note := lookupclient.Kind{Activate: f.loadNote}
		s.ShutdownDelay = 0
		change(s, &note)
		s.Member.Kinds["note"] = note
	}
	f.start("w1")
	f.start("w2")
	paths := f.placeOn("w1", busyNotes)
	for range 2 {
		for _, note := range paths {
			f.sendTo("w1", http.MethodGet, note, nil)
		}
		time.Sleep(2 * time.Second)
	}
	return f, paths
}

func TestStop_DefaultHandOver(t *testing.T) {
	type kind = lookupclient.Kind
	for name, tt := range map[string]struct {
		change    func(*service.Service, *kind)
		handsOver bool
	}{
		"nothing to save": {func(*service.Service, *kind) {}, true},
		"Never":           {func(s *service.Service, _ *kind) { s.Member.HandOver = lookupclient.Never }, false},
		"Deactivate": {func(_ *service.Service, k *kind) {
			k.Deactivate = func(*lookupclient.Activation, lookupclient.Deactivation) {}
		}, false},
		"Run": {func(_ *service.Service, k *kind) { k.Run = func(a *lookupclient.Activation) { <-a.Stopping() } }, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, paths := startTwo(t, 1, tt.change)
				f.stop("w1")
				time.Sleep(3 * time.Second)
				p, err := f.cluster.Client().Lookup(t.Context(), placement.Identity{Kind: "note", Key: path.Base(paths[0])})
				if isHandedOver := p.Member == "w2"; isHandedOver != tt.handsOver {
					t.Errorf("got the owner %q and %v, want a hand-over: %t", p.Member, err, tt.handsOver)
				}
			})
		})
	}
}

// Docker kills a process 10s after the signal, so the default delay runs beside the hand-over.
func TestStop_DefaultShutdownDelay(t *testing.T) {
	type kind = lookupclient.Kind
	for name, tt := range map[string]struct {
		change func(*service.Service, *kind)
		want   time.Duration
	}{
		"default":         {func(*service.Service, *kind) {}, 5 * time.Second},
		"Never":           {func(s *service.Service, _ *kind) { s.ShutdownDelay = lookupclient.Never }, 0},
		"whole hand-over": {func(s *service.Service, _ *kind) { s.Member.LeaveRate = 1 }, 7 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, paths := startTwo(t, 6, tt.change)
				f.stop("w1")
				began := time.Now()
				for time.Sleep(100 * time.Millisecond); strings.HasPrefix(f.sendTo("w1", http.MethodGet, paths[0], nil), "200"); {
					time.Sleep(100 * time.Millisecond)
				}
				if got := time.Since(began); (got - tt.want).Abs() > 1200*time.Millisecond {
					t.Errorf("the process served for %v after the signal, want about %v", got, tt.want)
				}
			})
		})
	}
}

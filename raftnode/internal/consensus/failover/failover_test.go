package failover

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

const ms = time.Millisecond

func voter(name string, suspects bool, term, index uint64) Opinion {
	return Opinion{Server: name, Suspects: suspects, LastTerm: term, LastIndex: index}
}

func TestAgreeOnFailure(t *testing.T) {
	own := Opinion{Server: "b", TestFailed: true}
	for name, tt := range map[string]struct {
		other Opinion
		want  bool
	}{
		"its test fails too": {Opinion{TestFailed: true}, true},
		"it hears nothing":   {Opinion{Suspects: true}, true},
		"its test passes":    {Opinion{}, false},
	} {
		if got := agreeOnFailure([]Opinion{own, tt.other}, 3); got != tt.want {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}

func TestChooseCandidate(t *testing.T) {
	for _, tt := range []struct {
		name     string
		voters   int
		opinions []Opinion
		want     string
	}{
		{"tie", 3, []Opinion{voter("b", true, 2, 9), voter("a", true, 2, 9)}, "a"},
		{"longer log", 3, []Opinion{voter("a", true, 2, 9), voter("b", true, 2, 10)}, "b"},
		{"later term beats longer log", 3, []Opinion{voter("a", true, 2, 99), voter("b", true, 3, 10)}, "b"},
		{"alone", 3, []Opinion{voter("a", true, 2, 9)}, ""},
		{"half", 4, []Opinion{voter("a", true, 2, 9), voter("b", true, 2, 9)}, ""},
		{"one voter does not respond", 5, []Opinion{voter("c", true, 2, 9), voter("b", true, 2, 9), voter("d", true, 2, 8)}, "b"},
		{"one voter hears the leader", 5, []Opinion{voter("a", true, 2, 9), voter("b", true, 2, 9), voter("c", true, 2, 9), voter("d", false, 2, 9)}, ""},
	} {
		if got := chooseCandidate(tt.opinions, tt.voters); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestWriteTimer(t *testing.T) {
	w, now := NewWriteTimer(500*ms), time.Unix(1, 0)
	write := func(d time.Duration) {
		w.Begin(now)
		now = now.Add(d)
		w.End(now)
	}
	check := func(when string, total, latest time.Duration, slow bool) {
		t.Helper()
		gotLatest, gotSlow := w.Latest(now)
		if got := w.SlowFor(now); got != total || gotLatest != latest || gotSlow != slow {
			t.Errorf("%s: got total %v, latest %v, slow %t; want %v, %v, %t", when, got, gotLatest, gotSlow, total, latest, slow)
		}
	}
	for range 20 {
		write(99 * ms)
	}
	check("after fast writes", 0, 99*ms, false)
	write(200 * ms)
	write(ms)
	write(100 * ms)
	check("after slow writes with a fast one between", 300*ms, 100*ms, true)
	now = now.Add(1001 * ms)
	check("after a pause", 0, 100*ms, true)
	w.Begin(now)
	now = now.Add(3 * time.Second)
	check("during a write", 3*time.Second, 3*time.Second, true)
}

func TestDiskRace(t *testing.T) {
	const fails = -1
	for _, tt := range []struct {
		name   string
		probes []time.Duration // of the leader a, and of b, c and so on
		want   []string
	}{
		{"slow leader", []time.Duration{time.Minute, 2 * ms, ms}, []string{"c", "b"}},
		{"all slow", []time.Duration{3000 * ms, 2000 * ms, 1000 * ms}, nil},
		{"slower but quick", []time.Duration{499 * ms, ms, ms}, nil},
		{"just under the factor", []time.Duration{799 * ms, ms, 200 * ms}, nil},
		{"just over the factor", []time.Duration{801 * ms, ms, 200 * ms}, []string{"b", "c"}},
		{"one follower is down or old", []time.Duration{time.Minute, ms, fails}, nil},
		{"the leader's probe fails", []time.Duration{fails, ms, ms}, nil},
		{"three of five are fast", []time.Duration{time.Minute, ms, time.Minute, 2 * ms, 3 * ms}, []string{"b", "d", "e"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			servers := []string{"a", "b", "c", "d", "e"}[:len(tt.probes)]
			var tasks sync.WaitGroup
			defer tasks.Wait()
			race := diskRace{leader: "a", followers: servers[1:], least: 500 * ms, tasks: &tasks, probe: func(ctx context.Context, server string) error {
				if d := tt.probes[slices.Index(servers, server)]; d == fails || !ctxtime.Wait(ctx, d) {
					return errors.New("probe failed")
				}
				return nil
			}}
			if got, _ := race.run(t.Context()); !slices.Equal(got, tt.want) {
				t.Errorf("%s: got %v, want %v", tt.name, got, tt.want)
			}
		})
	}
}

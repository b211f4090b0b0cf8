package termprobe

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestTally(t *testing.T) {
	const term = 7
	for name, c := range map[string]struct {
		voters  []string
		reports []Report
		want    bool
	}{
		"the only voter":    {[]string{"a"}, []Report{{"a", term}}, true},
		"two of three":      {[]string{"a", "b", "c"}, []Report{{"a", term}, {"c", term}}, true},
		"two of four":       {[]string{"a", "b", "c", "d"}, []Report{{"a", term}, {"c", term}}, false},
		"one voter twice":   {[]string{"a", "b", "c"}, []Report{{"a", term}, {"a", term}}, false},
		"a non-voter":       {[]string{"a", "b", "c"}, []Report{{"a", term}, {"d", term}}, false},
		"a later term":      {[]string{"a", "b", "c"}, []Report{{"a", term}, {"b", term + 1}}, false},
		"an earlier term":   {[]string{"a", "b", "c"}, []Report{{"a", term}, {"b", term - 1}}, false},
		"an abstention":     {[]string{"a", "b", "c"}, []Report{{"a", term}, {"b", 0}, {}}, false},
		"no voters are set": {nil, []Report{{"a", term}}, false},
	} {
		tally := NewTally(term, c.voters)
		for _, r := range c.reports {
			tally.Add(r)
		}
		if got := tally.Confirmed(); got != c.want {
			t.Errorf("%s: got confirmed %v, want %v", name, got, c.want)
		}
	}
}

const (
	stagger = 10 * time.Millisecond
	timeout = 100 * time.Millisecond
	silent  = time.Hour
)

// voters stands in for the two followers of the leader of term 1.
type voters struct {
	Poller
	t *testing.T

	mu     sync.Mutex
	delays map[string]time.Duration
	terms  map[string]uint64
	asked  []string
}

func withVoters(t *testing.T, f func(*voters)) {
	synctest.Test(t, func(t *testing.T) {
		v := &voters{
			t:      t,
			delays: map[string]time.Duration{"near": time.Millisecond, "far": 5 * time.Millisecond},
			terms:  map[string]uint64{"near": 1, "far": 1},
		}
		v.Poller = Poller{Term: v.term, Stagger: stagger, Timeout: timeout}
		v.want("the first poll", true, time.Millisecond, "far", "near")
		f(v)
	})
}

func (v *voters) term(ctx context.Context, server string) uint64 {
	v.mu.Lock()
	v.asked = append(v.asked, server)
	v.mu.Unlock()
	select {
	case <-time.After(v.delays[server]):
		return v.terms[server]
	case <-ctx.Done():
		return 0
	}
}

func (v *voters) want(what string, confirmed bool, took time.Duration, asked ...string) {
	v.t.Helper()
	v.asked = nil
	tally := NewTally(1, []string{"leader", "far", "near"})
	tally.Add(Report{"leader", 1})
	begin := time.Now()
	got := v.Confirm(v.t.Context(), tally)
	slices.Sort(v.asked)
	if got != confirmed || time.Since(begin) != took || !slices.Equal(v.asked, asked) {
		v.t.Errorf("%s: got %v after %v from %v, want %v after %v from %v", what, got, time.Since(begin), v.asked, confirmed, took, asked)
	}
}

func TestPoller_AsksTheQuickest(t *testing.T) {
	withVoters(t, func(v *voters) {
		v.want("the next poll", true, time.Millisecond, "near")
		v.delays["near"] = 8 * time.Millisecond
		time.Sleep(rankInterval)
		v.want("a new ranking", true, 5*time.Millisecond, "far", "near")
		v.want("after it", true, 5*time.Millisecond, "far")
	})
}

func TestPoller_LeavesAFailedVoter(t *testing.T) {
	withVoters(t, func(v *voters) {
		v.delays["near"] = silent
		v.want("a silent voter", true, stagger+5*time.Millisecond, "far", "near")
		v.want("the next poll", true, 5*time.Millisecond, "far")
	})
	withVoters(t, func(v *voters) {
		v.terms["near"] = 0
		v.want("an older server", true, 6*time.Millisecond, "far", "near")
	})
}

func TestPoller_PausesAfterAFailure(t *testing.T) {
	withVoters(t, func(v *voters) {
		v.delays["near"], v.terms["far"] = silent, 2
		v.want("no majority", false, timeout, "far", "near")
		v.terms["far"] = 1
		v.want("during the pause", false, 0)
		time.Sleep(pauseAfterFailure)
		v.want("after the pause", true, 5*time.Millisecond, "far", "near")
	})
}

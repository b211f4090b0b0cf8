package faultapp

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/appcheck"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

func TestObserve_RecordsARepeatedValueUnlessTheControlHasOne(t *testing.T) {
	for controlBody, want := range map[string][]int{
		`["v0001"]`:                          {1, 1, 2},
		`{"all":["v0001"],"newest":"v0001"}`: {1, 2},
	} {
		k := &key{prefix: "v"}
		k.writes.Store(2)
		shared := &run{workload: &workload{}}
		observe := func(experiment, body string) []int {
			r := &response{Request: history.Request{Status: 200}, body: body}
			(&attempt{run: shared, name: experiment}).observe(r, k)
			return r.Seen
		}
		if got := observe(appcheck.Control, controlBody); !slices.Equal(got, []int{1}) {
			t.Errorf("the control's %s shows %v, want write 1", controlBody, got)
		}
		if got := observe("reset", "v0001 v0002 v0001"); !slices.Equal(got, want) {
			t.Errorf("after the control's %s: got %v, want %v", controlBody, got, want)
		}
	}
}

func TestHoldTimeFor(t *testing.T) {
	for median, want := range map[time.Duration]time.Duration{
		time.Millisecond:      raceTime,
		50 * time.Millisecond: time.Second,
		time.Second:           holdTimeMax,
	} {
		if got := holdTimeFor([]time.Duration{time.Minute, 0, median}); got != want {
			t.Errorf("writes of %v: got %v, want %v", median, got, want)
		}
	}
}

func TestExplainPartialRead(t *testing.T) {
	for want, read := range map[string]history.Request{
		"overwrites":       {Seen: []int{21}},
		"page size":        {Seen: []int{20, 21}},
		"worker processes": {Count: new(int64(9))},
	} {
		if got := explainPartialRead(&response{Request: read}); !strings.Contains(got, want) {
			t.Errorf("%+v: got %q, want a hint with %q", read, got, want)
		}
	}
}

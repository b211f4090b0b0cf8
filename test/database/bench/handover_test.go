//go:build linux

package bench

import (
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/sqlstate"
)

var handedOver = regexp.MustCompile(`hand-over ended .*handed_over=(\d+)`)

// Three processes keep their counts only in memory. A rollout with HandOver loses none of them.
func TestHandOver_KeepsUnsavedState(t *testing.T) {
	const keys, rate = 900, 100
	d := newSite(t, fastSyncs, time.Minute).deploy(t, variant{name: "memory", argument: "memory", strategy: "balanced"})
	_, err := sqlstate.Open[int](t.Context(), d.site.db) // the query for the stored counts needs its table
	d.lab.Must(err)
	l := newOpenLoop(d, keys)
	l.Rate = rate
	l.ActivateAll()
	time.Sleep(time.Second) // two requests that are a second apart make a key busy
	l.ActivateAll()
	if stored := d.storedWrites(l.Prefix); stored > 0 {
		t.Fatalf("got %d stored writes before the rollout, want none", stored)
	}

	timeline := l.Through(func() { l.replaceInTurn(0) }, 0)
	if failures := timeline.Failures(); len(failures) > 0 {
		t.Errorf("got the failures %v, want none", failures)
	}
	var moved int
	for _, p := range d.started {
		if match := handedOver.FindStringSubmatch(p.Log()); match != nil {
			n, _ := strconv.Atoi(match[1]) // it has only digits
			moved += n
		}
	}
	// On a busy machine, a hand-over may rightly end early.
	if t.Logf("%d of %d keys were handed over", moved, keys); moved == 0 {
		t.Error("want at least one")
	}
	d.stop()
	l.CheckStored(t)
}

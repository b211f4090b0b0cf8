//go:build linux

package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	// recoveryMax is how long the load continues after an event, unless the service is normal earlier.
	recoveryMax = 35 * time.Second
	// waitingMax keeps the callers within their limit of open files. Further requests count as failed.
	waitingMax = 15_000
)

var errNotSent = errors.New("not sent")

// openLoop writes to random keys at a fixed rate, whatever the responses.
type openLoop struct {
	service *deployment
	caller  lightCaller
	rate    float64
	factor  atomic.Int64 // multiplies rate
	prefix  string       // of its keys

	waiting              atomic.Int64
	acknowledged, failed []atomic.Int64 // writes, by key
}

func newOpenLoop(d *deployment, rate float64, keys int) *openLoop {
	l := &openLoop{service: d, rate: rate, prefix: fmt.Sprint(rand.Int(), "-")}
	l.acknowledged, l.failed = make([]atomic.Int64, keys), make([]atomic.Int64, keys)
	l.factor.Store(1)
	if d.variant == rowLock { // it cannot lock a row that does not exist yet
		l.activateAll()
	}
	return l
}

func (l *openLoop) write(key int) error {
	defer l.waiting.Add(-1)
	if l.waiting.Add(1) > waitingMax {
		return errNotSent
	}
	err := l.caller.post(l.service.anyAddress(), fmt.Sprint(l.prefix, key), warmKeys.items)
	if err == nil {
		l.acknowledged[key].Add(1)
	} else {
		l.failed[key].Add(1)
	}
	return err
}

// activateAll ignores errors, because the service may still suffer from the previous event.
func (l *openLoop) activateAll() {
	forEachKey(len(l.acknowledged), func(key int) { _ = l.write(key) })
}

// through sends requests until the service has recovered from e.
func (l *openLoop) through(e event) *timeline {
	t := newTimeline()
	ctx, stop := context.WithCancel(context.Background())
	var requests sync.WaitGroup
	defer requests.Wait()
	defer stop()
	requests.Go(func() { l.generate(ctx, &requests, t) })

	e.run(l)
	t.eventEnd = time.Since(t.begin)
	for !t.hasRecovered() && time.Since(t.begin) < t.eventEnd+cmp.Or(e.recoveryMax, recoveryMax) {
		t.residentBytes = max(t.residentBytes, l.service.residentBytes())
		time.Sleep(250 * time.Millisecond)
	}
	t.loadEnd = time.Since(t.begin)
	return t
}

// generate counts a request's latency from when it was due, so that a late caller hides no delay.
func (l *openLoop) generate(ctx context.Context, requests *sync.WaitGroup, t *timeline) {
	for next := time.Duration(0); ctx.Err() == nil; {
		due := next
		next += time.Duration(float64(time.Second) / l.rate / float64(l.factor.Load()))
		time.Sleep(due - time.Since(t.begin))
		t.recordStart(due)
		requests.Go(func() { t.recordEnd(due, l.write(rand.N(len(l.acknowledged)))) })
	}
}

// checkStored checks each key by itself. In a sum, a failed write that was stored would hide a lost one.
func (l *openLoop) checkStored(b testing.TB) {
	counts := l.service.storedCounts(l.prefix)
	for key := range l.acknowledged {
		low := l.acknowledged[key].Load()
		high := low + l.failed[key].Load()
		if got := counts[key]; got < low || got > high {
			b.Fatalf("key %d: got %d stored writes, want %d to %d", key, got, low, high)
		}
	}
}

package openloop

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// waitingMax keeps the callers within their limit of open files. Further requests count as failed.
const waitingMax = 15_000

var errNotSent = errors.New("not sent")

// Service is the application that gets the load. A POST adds one to the count of a key.
type Service struct {
	Name string
	// Address chooses the process for a request.
	Address func() string
	// Path is the format of a request's path. Its argument is the key, which is a prefix and a number.
	Path string
	// StoredCounts returns the counts of the keys with a prefix, by their number. See [QueryCounts].
	StoredCounts func(prefix string) map[int]int64
}

// QueryCounts runs a query whose parameter is a prefix, and whose rows have a key's number and its count.
func QueryCounts(t testing.TB, db *sql.DB, query, prefix string) map[int]int64 {
	rows, err := db.Query(query, prefix)
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	counts := map[int]int64{}
	for rows.Next() {
		var key int
		var count int64
		if err := rows.Scan(&key, &count); err != nil {
			t.Fatal(err)
		}
		counts[key] = count
	}
	if err := rows.Err(); err != nil {
		t.Fatal(err)
	}
	return counts
}

// Loop is the load on one service. It has keys of its own.
type Loop struct {
	// Rate is the number of writes a second. It must not change during [Loop.Through].
	Rate float64
	// Prefix begins each of the loop's keys.
	Prefix string

	service Service
	caller  caller
	burst   atomic.Pointer[burst] // the latest one

	waiting              atomic.Int64
	acknowledged, failed []atomic.Int64 // writes, by key
}

// New returns a loop that has not written any of its keys yet.
func New(s Service, keys int) *Loop {
	l := &Loop{service: s, Prefix: fmt.Sprint(rand.Int(), "-")}
	l.acknowledged, l.failed = make([]atomic.Int64, keys), make([]atomic.Int64, keys)
	l.burst.Store(&burst{})
	return l
}

func (l *Loop) write(key int) error {
	defer l.waiting.Add(-1)
	if l.waiting.Add(1) > waitingMax {
		return errNotSent
	}
	err := l.caller.post(l.service.Address(), fmt.Sprintf(l.service.Path, fmt.Sprint(l.Prefix, key)))
	if err == nil {
		l.acknowledged[key].Add(1)
	} else {
		l.failed[key].Add(1)
	}
	return err
}

func (l *Loop) writeRandomKey() error { return l.write(rand.N(len(l.acknowledged))) }

// ActivateAll writes each key once. It ignores errors, because the service may still suffer from the previous event.
func (l *Loop) ActivateAll() {
	var next atomic.Int64
	l.inParallel(128, func() {
		for key := int(next.Add(1)) - 1; key < len(l.acknowledged); key = int(next.Add(1)) - 1 {
			_ = l.write(key)
		}
	})
}

func (l *Loop) inParallel(callers int, call func()) {
	var all sync.WaitGroup
	for range callers {
		all.Go(call)
	}
	all.Wait()
	l.caller.closeAllIdle()
}

// Through sends requests while event runs, and then until the service is normal, for up to recoveryMax.
// It returns once all requests have ended.
func (l *Loop) Through(event func(), recoveryMax time.Duration) *Timeline {
	t := &Timeline{begin: time.Now()}
	ctx, stop := context.WithCancel(context.Background())
	var requests sync.WaitGroup
	defer l.caller.closeAllIdle() // or the next burst would find its connections open
	defer requests.Wait()
	defer stop()
	requests.Go(func() { l.generate(ctx, &requests, t) })

	event()
	t.eventEnd = time.Since(t.begin)
	for !t.hasRecovered() && time.Since(t.begin) < t.eventEnd+recoveryMax {
		time.Sleep(250 * time.Millisecond)
	}
	t.loadEnd = time.Since(t.begin)
	return t
}

// generate counts a request's latency from when it was due, so that a late caller hides no delay.
func (l *Loop) generate(ctx context.Context, requests *sync.WaitGroup, t *Timeline) {
	for next := time.Duration(0); ctx.Err() == nil; {
		due := next
		time.Sleep(due - time.Since(t.begin))
		rate := l.Rate * l.burst.Load().factorAt(t.begin.Add(due))
		next += time.Duration(float64(time.Second) / rate)
		t.recordStart(due)
		requests.Go(func() { t.recordEnd(due, l.writeRandomKey()) })
	}
}

// burst has fixed times, so it has the same number of requests even if the caller falls behind.
type burst struct {
	begin, end time.Time
	factor     float64
}

func (b *burst) factorAt(due time.Time) float64 {
	if due.After(b.begin) && due.Before(b.end) {
		return b.factor
	}
	return 1
}

// Burst is an event that multiplies the rate for some time.
func (l *Loop) Burst(factor float64, length time.Duration) {
	now := time.Now()
	l.burst.Store(&burst{begin: now, end: now.Add(length), factor: factor})
	time.Sleep(length)
}

// CloseIdle closes the idle connections to a process. The loop would not notice if that process exits.
func (l *Loop) CloseIdle(address string) {
	l.caller.closeIdle(func(other string) bool { return other == address })
}

// CheckStored compares the stored counts with the responses. It checks each key by itself, because in
// a sum, a failed write that was stored would hide a lost one.
func (l *Loop) CheckStored(t testing.TB) {
	counts := l.service.StoredCounts(l.Prefix)
	for key := range l.acknowledged {
		low := l.acknowledged[key].Load()
		high := low + l.failed[key].Load()
		if got := counts[key]; got < low || got > high {
			t.Fatalf("%s, key %d: got %d stored writes, want %d to %d", l.service.Name, key, got, low, high)
		}
	}
}

package workpool

import (
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// recorder records what happens to the tasks of a pool.
type recorder struct {
	pool Pool

	mu            sync.Mutex
	ran, finished []int
}

type testTask struct {
	Ticket
	recorder *recorder
	n        int
	run      func()
}

func newRecorder(limit int) *recorder {
	return &recorder{pool: Pool{Limit: limit, Workers: new(sync.WaitGroup)}}
}

func (r *recorder) enqueue(n int, run func()) *Ticket {
	x := &testTask{recorder: r, n: n, run: run}
	r.pool.Enqueue(&x.Ticket, x)
	return &x.Ticket
}

func (r *recorder) record(list *[]int, n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	*list = append(*list, n)
	slices.Sort(*list)
}

func (r *recorder) check(t *testing.T, ran, finished []int) {
	t.Helper()
	synctest.Wait()
	if !slices.Equal(r.ran, ran) || !slices.Equal(r.finished, finished) {
		t.Errorf("ran %v and finished %v, want %v and %v", r.ran, r.finished, ran, finished)
	}
}

func (x *testTask) Run() {
	x.recorder.record(&x.recorder.ran, x.n)
	x.run()
}

func (x *testTask) Finish() { x.recorder.record(&x.recorder.finished, x.n) }

// Calls that block fill the limit, and the queued ones follow in order.
func TestPool_Limit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, release := newRecorder(3), make(chan struct{})
		for n := range 5 {
			r.enqueue(n, func() {
				if n != 1 {
					<-release
				}
			})
		}
		r.check(t, []int{0, 1, 2, 3}, []int{1})
		close(release)
		r.check(t, []int{0, 1, 2, 3, 4}, []int{0, 1, 2, 3, 4})
		r.pool.Workers.Wait()
	})
}

// A canceled task finishes without a slot. Cancel does nothing to one that has a slot.
func TestPool_Cancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, release := newRecorder(1), make(chan struct{})
		var tickets []*Ticket
		for n := range 4 {
			tickets = append(tickets, r.enqueue(n, func() { <-release }))
		}
		for _, n := range []int{0, 2, 2} {
			r.pool.Cancel(tickets[n])
		}
		r.check(t, []int{0}, []int{2})
		close(release)
		r.check(t, []int{0, 1, 3}, []int{0, 1, 2, 3})
	})
}

func TestPool_Goexit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, release := newRecorder(1), make(chan struct{})
		for n := range 3 {
			r.enqueue(n, func() {
				<-release
				runtime.Goexit()
			})
		}
		close(release)
		r.check(t, []int{0, 1, 2}, []int{0, 1, 2})
	})
}

func TestPool_StallStartsNewest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, release := newRecorder(1), make(chan struct{})
		defer close(release)
		for n := range 3 {
			r.enqueue(n, func() { <-release })
		}
		time.Sleep(stallFirst)
		r.pool.CheckStall()
		r.check(t, []int{0, 2}, nil)
	})
}

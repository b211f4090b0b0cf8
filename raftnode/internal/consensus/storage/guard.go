package storage

import (
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Guard supervises disk writes. The first write that fails or stalls is fatal: the guard calls its
// stop function once, and the server must exit. Only a snapshot or a probe may fail, for a
// shortage.
type Guard struct {
	stall    time.Duration
	stop     func(error)
	once     sync.Once
	faulted  atomic.Bool // a memory fault interrupted an access to a mapped file
	stopping atomic.Bool // see Stores.StopLongWrites
	// Before is a test hook. If set, it is called before each write, within the stall timeout. If
	// it returns an error, the write fails with that error.
	Before func(what string) error
	// OnWrite, if set, is called on the writer's goroutine with the duration of each write.
	OnWrite func(what string, took time.Duration)
}

// NewGuard returns a guard with the given stall timeout. stop must shut the server down. It can be
// called on any goroutine, even while the stalled write is still in progress.
func NewGuard(stall time.Duration, stop func(error)) *Guard {
	return &Guard{stall: stall, stop: stop}
}

// Fail calls the stop function, unless it has already been called.
func (g *Guard) Fail(err error) { g.once.Do(func() { g.stop(err) }) }

// write runs f under the stall timeout and returns its error. what names the operation in errors
// and metrics.
func (g *Guard) write(what string, f func() error) error {
	return g.writeTolerating(func(error) bool { return false }, what, f)
}

// writeTolerating is like write, but does not stop the server for an error that is tolerable.
func (g *Guard) writeTolerating(tolerable func(error) bool, what string, f func() error) error {
	begin := time.Now()
	finish := g.watch(what)
	var err error
	if g.Before != nil {
		err = g.Before(what)
	}
	if err == nil {
		err = g.catchFaults(f)
	}
	finish()
	if g.OnWrite != nil {
		g.OnWrite(what, time.Since(begin))
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", what, err)
		if !tolerable(err) {
			g.Fail(err)
		}
	}
	return err
}

// stallChecks is the number of intervals into which the stall timeout is divided. A pause of the
// process or the machine counts as only one interval, so it is not mistaken for a stalled disk.
const stallChecks = 4

// watch starts the stall timeout of a write. The caller must call finish when the write returns.
func (g *Guard) watch(what string) (finish func()) {
	var mu sync.Mutex
	var timer *time.Timer
	finished, checks := false, 0
	stalled := func() bool {
		mu.Lock()
		defer mu.Unlock()
		checks++
		if !finished && checks < stallChecks {
			timer.Reset(g.stall / stallChecks)
			return false
		}
		return !finished
	}
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(g.stall/stallChecks, func() {
		if stalled() {
			g.Fail(fmt.Errorf("%s did not finish within %v: %w", what, g.stall, ErrStalled))
		}
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		finished = true
		timer.Stop()
	}
}

// catchFaults runs f, which accesses a memory-mapped file, and converts a memory fault to an error.
// An unreadable page would otherwise crash the process without explanation. After a fault, f may
// have left locks held, so the file must not be closed.
func (g *Guard) catchFaults(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		p := recover()
		if p == nil {
			return
		}
		if _, fault := p.(interface{ Addr() uintptr }); !fault {
			panic(p)
		}
		g.faulted.Store(true)
		err = fmt.Errorf("a page of the file cannot be read: %w", syscall.EIO)
	}()
	return f()
}

// close closes a mapped file by calling f. After a memory fault it does nothing, because closing
// could deadlock and the process is about to exit.
func (g *Guard) close(f func() error) error {
	if g.faulted.Load() {
		return nil
	}
	return g.catchFaults(f)
}

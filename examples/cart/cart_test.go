//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/raftnode"
)

// Without flags, one process is a complete service that keeps its carts across a restart.
func TestStandalone(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "a ?#% b")
	keys := []string{"42", "a/b", "/", "..", " 100% ü?#", strings.Repeat("é", 256)}
	p := start(t, "-data", dir)
	for _, key := range keys {
		for _, step := range [][2]string{{"POST", "plums"}, {"DELETE", ""}, {"POST", "apples\n"}} {
			if _, err := p.call(step[0], key, step[1]); err != nil {
				t.Fatalf("%s %q: %v", step[0], key, err)
			}
		}
	}
	for _, bad := range [][2]string{{"42", ""}, {"42", "\xff"}, {"42", strings.Repeat("x", itemBytesMax+1)}, {"", "x"}, {"a\nb", "x"}} {
		var e *statusError
		if _, err := p.call("POST", bad[0], bad[1]); !errors.As(err, &e) || e.status != http.StatusBadRequest {
			t.Errorf("POST %q: %v, want status 400", bad, err)
		}
	}
	if err := p.stop(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	p = start(t, "-data", dir)
	for _, key := range keys {
		if view, err := p.call("GET", key, ""); err != nil || view.Cart != key || !slices.Equal(view.Items, []string{"apples"}) {
			t.Errorf("GET %q: %+v, %v", key, view, err)
		}
	}
}

func TestThreeProcesses_SQLite(t *testing.T) {
	t.Parallel()
	testThreeProcesses(t, "-data", t.TempDir())
}

// testThreeProcesses adds items through a rolling update and a kill -9. It then replaces all
// processes, and checks that the database has each acknowledged item, and no item twice.
func testThreeProcesses(t *testing.T, database ...string) {
	node, err := raftnode.Open(raftnode.Config{
		Name: "s1", DataDir: t.TempDir(), Timing: "local", MemberTTL: 2 * time.Second,
		RaftAddress: "127.0.0.1:0", GRPCAddress: "127.0.0.1:0", HTTPAddress: "127.0.0.1:0",
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = node.Close(context.Background()) })
	name := func(i int) string { return fmt.Sprint("shop-", i) }
	var w workload
	launch := func(i int) {
		w.processes[i].Store(start(t, append([]string{"-berth", node.GRPCAddr(), "-name", name(i)}, database...)...))
	}
	for i := range w.processes {
		launch(i)
	}
	stop := w.start()
	defer stop()

	w.awaitEveryCart(t)
	for i := range w.processes {
		if err := w.processes[i].Swap(nil).stop(syscall.SIGTERM); err != nil {
			t.Fatalf("%s: %v", name(i), err)
		}
		launch(i)
		w.awaitEveryCart(t)
	}
	// A request can fail only if it is connecting to a process just as that process stops.
	if failed := w.failed.Load(); failed > int64(len(w.processes))*carts*writersPerCart {
		t.Errorf("%d requests failed during the rolling update", failed)
	}

	before := w.get(t, 0)
	victim := slices.Index([]string{name(0), name(1), name(2)}, before.Owner)
	_ = w.processes[victim].Swap(nil).stop(syscall.SIGKILL)
	w.awaitEveryCart(t)
	if after := w.get(t, 0); after.Owner == before.Owner || after.Epoch <= before.Epoch {
		t.Errorf("the owner was %s at epoch %d, and after its death is %s at %d", before.Owner, before.Epoch, after.Owner, after.Epoch)
	}
	stop()

	for i := range w.processes {
		if p := w.processes[i].Swap(nil); p != nil {
			if err := p.stop(syscall.SIGTERM); err != nil {
				t.Fatalf("%s: %v", name(i), err)
			}
		}
	}
	launch(0)
	w.check(t)
}

const (
	carts          = 6
	writersPerCart = 2
)

// workload adds unique items to the carts, through all running processes in turn.
type workload struct {
	processes [3]atomic.Pointer[process] // nil while stopped
	failed    atomic.Int64

	mu           sync.Mutex
	acknowledged [carts][]string
	lastErr      error
}

func cartKey(n int) string { return fmt.Sprintf("user %d/ü", n) }

// pick returns the first running process from number n on.
func (w *workload) pick(n int) *process {
	for ; ; n++ {
		if p := w.processes[n%len(w.processes)].Load(); p != nil {
			return p
		}
	}
}

// start starts the writers. stop waits for them.
func (w *workload) start() (stop func()) {
	var stopped atomic.Bool
	var writers sync.WaitGroup
	for writer := range carts * writersPerCart {
		writers.Go(func() {
			for n := 0; !stopped.Load(); n++ {
				w.add(w.pick(writer+n), writer%carts, fmt.Sprintf("%d.%d", writer, n))
				time.Sleep(50 * time.Millisecond) // so that no cart fills up on a slow machine
			}
		})
	}
	return func() { stopped.Store(true); writers.Wait() }
}

func (w *workload) add(p *process, cart int, item string) {
	_, err := p.call("POST", cartKey(cart), item)
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		w.failed.Add(1)
		w.lastErr = err
		return
	}
	w.acknowledged[cart] = append(w.acknowledged[cart], item)
}

// awaitEveryCart waits until each cart has acknowledged requests that began after the call.
func (w *workload) awaitEveryCart(t *testing.T) {
	t.Helper()
	progress := func() (counts [carts]int, lastErr error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		for n, items := range w.acknowledged {
			counts[n] = len(items)
		}
		return counts, w.lastErr
	}
	before, _ := progress()
	deadline := time.Now().Add(time.Minute)
	for n := 0; n < carts; {
		if now, err := progress(); now[n] > before[n]+writersPerCart {
			n++
		} else if time.Now().After(deadline) {
			t.Fatalf("cart %d accepts no items; the last error: %v", n, err)
		} else {
			time.Sleep(10 * time.Millisecond)
		}
	}
}

func (w *workload) get(t *testing.T, cart int) cartView {
	t.Helper()
	view, err := w.pick(0).call("GET", cartKey(cart), "")
	if err != nil {
		t.Fatal(err)
	}
	return view
}

func (w *workload) check(t *testing.T) {
	total := 0
	for n, items := range w.acknowledged {
		stored := map[string]bool{}
		for _, item := range w.get(t, n).Items {
			if stored[item] {
				t.Errorf("cart %d has item %s twice", n, item)
			}
			stored[item] = true
		}
		for _, item := range items {
			if !stored[item] {
				t.Errorf("cart %d lost the acknowledged item %s", n, item)
			}
		}
		total += len(items)
	}
	t.Logf("%d requests were acknowledged and %d failed; the last error: %v", total, w.failed.Load(), w.lastErr)
}

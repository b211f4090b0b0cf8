package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// system is a cluster of three servers and its client. It is safe for concurrent use.
type system interface {
	// Place gives an identity an owner unless it has one. When it returns, a majority has stored it.
	Place(ctx context.Context, key string) error
	// Lookup reads the owner of a placed identity, linearizably if the system supports that.
	Lookup(ctx context.Context, key string) error
	// Lock acquires and releases an uncontended lock.
	Lock(ctx context.Context, caller int) error
	// Processes returns the system's processes.
	Processes() *processes
	// Close stops the client and the servers.
	Close()
}

// consensusSystem is a system that is also measured with batches and a failing leader.
type consensusSystem interface {
	system
	// PlaceOneCommit is Place without waiting for the owner's confirmation.
	PlaceOneCommit(ctx context.Context, key string) error
	// PlaceAll is Place for BatchSize identities.
	PlaceAll(ctx context.Context, keys []string) error
	BatchSize() int
	// Leader returns the name of the leader's process.
	Leader(ctx context.Context) (string, error)
}

// systems lists what is compared. start owns the empty directory dir until Close.
var systems = []struct {
	name  string
	start func(ctx context.Context, dir string, callers int) (system, error)
}{
	{"berth", func(ctx context.Context, dir string, _ int) (system, error) { return startBerth(ctx, dir, 3) }},
	{"etcd", startEtcd},
	{"ZooKeeper", startZooKeeper},
	{"Redis", startRedis},
}

const (
	// preloaded identities are placed before anything is measured. The lookups read them.
	preloaded = 10_000
	// batchCallers is the number of concurrent callers of PlaceAll.
	batchCallers = 4
)

// operationNames lists the operations in the order of the table.
var operationNames = []string{"place", "place on-place", "place all", "lookup", "lock and unlock"}

// comparison is one run of the benchmark.
type comparison struct {
	callers             []int
	duration            time.Duration
	rounds              int
	systems, operations string // comma-separated; empty selects all

	samples   map[row][]sample
	failovers map[string][]time.Duration // by system
}

// row identifies a line of the table.
type row struct {
	operation string
	callers   int
	system    string
}

func selected(list, name string) bool {
	return list == "" || slices.Contains(strings.Split(list, ","), name)
}

func (c *comparison) run(ctx context.Context) error {
	c.samples, c.failovers = map[row][]sample{}, map[string][]time.Duration{}
	for round := range c.rounds {
		for _, s := range systems {
			if !selected(c.systems, s.name) {
				continue
			}
			fmt.Fprintf(os.Stderr, "round %d of %d: %s\n", round+1, c.rounds, s.name)
			if err := inTempDir(func(dir string) error {
				running, err := s.start(ctx, dir, slices.Max(c.callers))
				if err != nil {
					return err
				}
				defer running.Close()
				return c.measure(ctx, s.name, running)
			}); err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
		}
	}
	c.print()
	return nil
}

// measure runs one round on one system.
func (c *comparison) measure(ctx context.Context, name string, s system) error {
	var keys keySource
	if _, err := load(ctx, s.Processes(), 256, 1, 0, func(ctx context.Context, _ int) error {
		if n := keys.used.Add(1); n <= preloaded {
			return s.Place(ctx, key(n))
		}
		return errExhausted
	}); err != nil {
		return err
	}
	var err error
	run := func(operation string, callers, size int, op operation) {
		if err != nil || !selected(c.operations, operation) {
			return
		}
		var x sample
		if x, err = load(ctx, s.Processes(), callers, size, c.duration, op); err != nil {
			err = fmt.Errorf("%s, %d callers: %w", operation, callers, err)
		}
		r := row{operation, callers, name}
		c.samples[r] = append(c.samples[r], x)
	}
	consensus, _ := s.(consensusSystem)
	var lookups atomic.Int64
	for _, n := range c.callers {
		run("place", n, 1, func(ctx context.Context, _ int) error { return s.Place(ctx, keys.next()) })
		if consensus != nil {
			run("place on-place", n, 1, func(ctx context.Context, _ int) error { return consensus.PlaceOneCommit(ctx, keys.next()) })
		}
		run("lookup", n, 1, func(ctx context.Context, _ int) error { return s.Lookup(ctx, key(lookups.Add(1)%preloaded+1)) })
		run("lock and unlock", n, 1, s.Lock)
	}
	if consensus == nil {
		return err
	}
	size := consensus.BatchSize()
	run("place all", batchCallers, size, func(ctx context.Context, _ int) error { return consensus.PlaceAll(ctx, keys.take(size)) })
	if err != nil || !selected(c.operations, "failover") {
		return err
	}
	gap, err := failover(ctx, consensus, &keys)
	c.failovers[name] = append(c.failovers[name], gap)
	return err
}

// failover kills the leader and returns the time until the next commit. It starts a new call every
// 10 ms, so that the result does not depend on the client's backoff or timeout.
func failover(ctx context.Context, s consensusSystem, keys *keySource) (time.Duration, error) {
	leader, err := s.Leader(ctx)
	if err != nil {
		return 0, err
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	begin, committed := time.Now(), make(chan time.Duration, 1)
	if err := s.Processes().kill(leader); err != nil {
		return 0, err
	}
	for {
		calls.Go(func() {
			if s.PlaceOneCommit(ctx, keys.next()) == nil {
				select {
				case committed <- time.Since(begin):
				default:
				}
			}
		})
		select {
		case gap := <-committed:
			return gap, nil
		case <-ctx.Done():
			return 0, fmt.Errorf("no commit after the leader was killed: %w", ctx.Err())
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// print prints the medians of all rounds as Markdown tables.
func (c *comparison) print() {
	fmt.Println("| operation | callers | system | per second | p50 | p99 | CPU per operation | berth's rate |")
	fmt.Println("|---|--:|---|--:|--:|--:|--:|--:|")
	for _, operation := range operationNames {
		callers := c.callers
		if operation == "place all" {
			callers = []int{batchCallers}
		}
		for _, n := range callers {
			c.printRows(operation, n)
		}
	}
	if len(c.failovers) == 0 {
		return
	}
	fmt.Println("\n| system | from kill -9 of the leader to the next commit |\n|---|--:|")
	for _, s := range systems {
		if gaps := c.failovers[s.name]; len(gaps) > 0 {
			fmt.Printf("| %s | %.0f ms |\n", s.name, median(gaps, milliseconds))
		}
	}
}

func (c *comparison) printRows(operation string, callers int) {
	berthRate := 0.0
	for _, s := range systems {
		list := c.samples[row{operation, callers, s.name}]
		if len(list) == 0 {
			continue
		}
		rate, ratio := median(list, func(x sample) float64 { return x.perSecond }), ""
		if s.name == "berth" {
			berthRate = rate
		} else if berthRate > 0 {
			ratio = fmt.Sprintf("%.2f ×", berthRate/rate)
		}
		fmt.Printf("| %s | %d | %s | %.0f | %.2f ms | %.2f ms | %.1f µs | %s |\n", operation, callers, s.name, rate,
			median(list, func(x sample) float64 { return milliseconds(x.p50) }),
			median(list, func(x sample) float64 { return milliseconds(x.p99) }),
			median(list, func(x sample) float64 { return 1000 * milliseconds(x.cpu) }), ratio)
	}
}

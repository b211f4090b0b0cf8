package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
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

// contender describes a system that can be started.
type contender struct {
	name string
	// start owns the empty directory dir until Close.
	start func(ctx context.Context, dir string, callers int) (system, error)
	// failover is true if the failure of the leader is measured. start must then return a consensusSystem.
	failover bool
	// operations lists the rates that are measured, comma-separated. If it is empty, all are.
	operations string
}

// earlierName is the system that runs the binary of -earlier.
const earlierName = "berth-earlier"

// systems lists what is compared.
var systems = []contender{
	{name: "berth", start: berthWith(demoMember), failover: true},
	{name: earlierName, start: startEarlierBerth, failover: true},
	{name: "berth-activate", start: berthWith(activatingMember), operations: "place,place all"},
	{name: "etcd", start: startEtcd, failover: true},
	{name: "etcd-leader", start: startEtcdAtLeader, operations: "place,place all,lookup,lock and unlock"},
	{name: "ZooKeeper", start: startZooKeeper},
	{name: "Redis", start: startRedis},
}

func systemNames() (names []string) {
	for _, s := range systems {
		names = append(names, s.name)
	}
	return names
}

// with calls f with a new cluster, and removes that afterwards.
func (c contender) with(ctx context.Context, callers int, f func(system) error) error {
	return inTempDir(func(dir string) error {
		running, err := c.start(ctx, dir, callers)
		if err != nil {
			return err
		}
		defer running.Close()
		return f(running)
	})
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
	failovers failoverTimes
}

// row identifies a line of the table.
type row struct {
	operation string
	callers   int
	system    string
}

// includes reports whether the run includes a system.
func (c *comparison) includes(s contender) bool {
	if s.name == earlierName && c.systems == "" {
		return *earlier != ""
	}
	return selected(c.systems, s.name)
}

// measures reports whether the run includes the rate of an operation on a system.
func (c *comparison) measures(of contender, operation string) bool {
	return selected(c.operations, operation) && selected(of.operations, operation)
}

func (c *comparison) run(ctx context.Context) error {
	operations := append(slices.Clone(operationNames), "failover")
	if err := cmp.Or(checkSelection("-operations", c.operations, operations), checkSelection("-only", c.systems, systemNames())); err != nil {
		return err
	}
	c.samples, c.failovers = map[row][]sample{}, failoverTimes{}
	for round := range c.rounds {
		for _, s := range systems {
			rates := slices.ContainsFunc(operationNames, func(name string) bool { return c.measures(s, name) })
			failover := s.failover && selected(c.operations, "failover")
			if !c.includes(s) || (!rates && !failover) {
				continue
			}
			fmt.Fprintf(os.Stderr, "round %d of %d: %s\n", round+1, c.rounds, s.name)
			var err error
			if rates {
				err = s.with(ctx, slices.Max(c.callers), func(running system) error { return c.measure(ctx, s, running) })
			}
			if err == nil && failover {
				err = c.failovers.measure(ctx, s)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
		}
	}
	if len(c.samples) > 0 {
		c.print()
		fmt.Println()
	}
	if len(c.failovers) > 0 {
		c.failovers.print()
	}
	return nil
}

// measure runs one round on one system.
func (c *comparison) measure(ctx context.Context, of contender, s system) error {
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
		if err != nil || !c.measures(of, operation) {
			return
		}
		var x sample
		if x, err = load(ctx, s.Processes(), callers, size, c.duration, op); err != nil {
			err = fmt.Errorf("%s, %d callers: %w", operation, callers, err)
		}
		r := row{operation, callers, of.name}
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
	return err
}

// print prints the medians of all rounds as a Markdown table.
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
}

func (c *comparison) printRows(operation string, callers int) {
	berthRate := 0.0
	for _, s := range systems {
		list := c.samples[row{operation, callers, s.name}]
		if len(list) == 0 {
			continue
		}
		rate, ratio := median(list, sample.rate), ""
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

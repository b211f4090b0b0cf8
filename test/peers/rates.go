//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

const (
	// preloaded identities are placed before anything is measured. The lookups read them.
	preloaded = 10_000
	// batchCallers is the number of concurrent callers of PlaceAll.
	batchCallers = 4
	// separateCallers is the number of callers in the operations where each has its own client.
	separateCallers = 64
	separately      = " with separate clients"
)

// rateOperations lists the closed loops in the order of the table.
var rateOperations = []string{
	"place", "place" + separately, "place on-place", "place all",
	"lookup", "lookup" + separately, "lookup by quorum",
	"lock and unlock", "lock and unlock" + separately,
}

var separateOperations = slices.DeleteFunc(slices.Clone(rateOperations), func(name string) bool {
	return !strings.HasSuffix(name, separately)
})

// row identifies a line of the table.
type row struct {
	operation string
	callers   int
	system    string
}

// measureRates runs one round of the closed loops on one system.
func (c *comparison) measureRates(ctx context.Context, of contender, s system) error {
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
	round := map[row]sample{}
	run := func(operation string, callers, size int, op operation) {
		if err != nil || !c.measures(of, operation) {
			return
		}
		x, known := round[row{of.same[operation], callers, of.name}]
		if !known {
			if x, err = load(ctx, s.Processes(), callers, size, c.duration, op); err != nil {
				err = fmt.Errorf("%s, %d callers: %w", operation, callers, err)
				return
			}
		}
		r := row{operation, callers, of.name}
		round[r] = x
		c.samples[r] = append(c.samples[r], x)
	}
	var lookups atomic.Int64
	placedKey := func() string { return key(lookups.Add(1)%preloaded + 1) }
	consensus, _ := s.(consensusSystem) // nil if the system has only basicOperations
	for _, n := range c.callers {
		run("place", n, 1, func(ctx context.Context, _ int) error { return s.Place(ctx, keys.next()) })
		run("place on-place", n, 1, func(ctx context.Context, _ int) error { return consensus.PlaceOneCommit(ctx, keys.next()) })
		run("lookup", n, 1, func(ctx context.Context, _ int) error { return s.Lookup(ctx, placedKey()) })
		run("lookup by quorum", n, 1, func(ctx context.Context, _ int) error { return consensus.LookupByQuorum(ctx, placedKey()) })
		run("lock and unlock", n, 1, s.Lock)
	}
	if err == nil && c.measures(of, separateOperations...) {
		connectErr := withClients(ctx, consensus, func(clients []client) {
			run("place"+separately, len(clients), 1, func(ctx context.Context, i int) error { return clients[i].Place(ctx, keys.next()) })
			run("lookup"+separately, len(clients), 1, func(ctx context.Context, i int) error { return clients[i].Lookup(ctx, placedKey()) })
			run("lock and unlock"+separately, len(clients), 1, func(ctx context.Context, i int) error { return clients[i].Lock(ctx, i) })
		})
		if connectErr != nil {
			return fmt.Errorf("connect separate clients: %w", connectErr)
		}
	}
	if consensus == nil {
		return err
	}
	size := consensus.BatchSize()
	run("place all", batchCallers, size, func(ctx context.Context, _ int) error { return consensus.PlaceAll(ctx, keys.take(size)) })
	return err
}

// withClients calls f with separateCallers new clients, which have connected and opened their sessions.
func withClients(ctx context.Context, s consensusSystem, f func([]client)) error {
	var clients []client
	for range separateCallers {
		c, closer, err := s.NewClient(ctx)
		if err != nil {
			return err
		}
		defer closer.Close()
		clients = append(clients, c)
	}
	var warmUp errgroup.Group
	for i, c := range clients {
		warmUp.Go(func() (err error) {
			for range len(serverNames) { // a client may call the servers in turn
				err = cmp.Or(err, c.Lock(ctx, i), c.Place(ctx, key(1)), c.Lookup(ctx, key(1)))
			}
			return err
		})
	}
	if err := warmUp.Wait(); err != nil {
		return err
	}
	f(clients)
	return nil
}

// printRates prints the medians of all rounds as a Markdown table.
func (c *comparison) printRates() {
	fmt.Println("| operation | callers | system | per second | range | p50 | p99 | CPU per operation | berth's rate |")
	fmt.Println("|---|--:|---|--:|--:|--:|--:|--:|--:|")
	for _, operation := range rateOperations {
		callers := c.callers
		if operation == "place all" {
			callers = []int{batchCallers}
		} else if slices.Contains(separateOperations, operation) {
			callers = []int{separateCallers}
		}
		for _, n := range callers {
			c.printRows(operation, n)
		}
	}
}

func (c *comparison) printRows(operation string, callers int) {
	berthRate := 0.0
	byRate := func(a, b sample) int { return cmp.Compare(a.perSecond, b.perSecond) }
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
		fmt.Printf("| %s | %d | %s | %.0f | %.0f to %.0f | %.2f ms | %.2f ms | %.1f µs | %s |\n", operation, callers, s.name, rate,
			slices.MinFunc(list, byRate).perSecond, slices.MaxFunc(list, byRate).perSecond,
			median(list, func(x sample) float64 { return milliseconds(x.p50) }),
			median(list, func(x sample) float64 { return milliseconds(x.p99) }),
			median(list, func(x sample) float64 { return 1000 * milliseconds(x.cpu) }), ratio)
	}
}

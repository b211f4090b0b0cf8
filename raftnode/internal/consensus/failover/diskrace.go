package failover

import (
	"context"
	"sync"
	"time"
)

const (
	// probeWrites is the number of writes in a probe. A single one would mostly measure chance.
	// This many slow writes take one election timeout: see NewWriteTimer.
	probeWrites = 5
	// slowFactor is how many times longer the leader's probe must take than those of a majority.
	slowFactor = 4
)

// ProbeDisk calls write, which must sync the disk, several times in sequence.
func ProbeDisk(ctx context.Context, write func() error) error {
	for range probeWrites {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := write(); err != nil {
			return err
		}
	}
	return nil
}

// diskRace compares the leader's disk with those of its followers, by probing all of them at the
// same time. Past writes cannot be compared: if all disks stall together, the followers' last
// finished writes were fast.
type diskRace struct {
	// probe probes one server's disk.
	probe     func(ctx context.Context, server string) error
	leader    string
	followers []string
	// least is the shortest probe that makes the leader lose.
	least time.Duration
	// tasks counts the probes, which can outlast run.
	tasks *sync.WaitGroup
}

// run returns the followers that have finished, and how long a majority of all voters needed, if the
// leader is still not finished after slowFactor times as long. Otherwise it returns no followers. The
// leader is not part of that majority, because after a handover every commit would still wait for it.
func (r diskRace) run(ctx context.Context) (faster []string, took time.Duration) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	begin, finished := time.Now(), make(chan string, 1+len(r.followers))
	for _, server := range append([]string{r.leader}, r.followers...) {
		r.tasks.Go(func() {
			if err := r.probe(ctx, server); err == nil || server == r.leader {
				finished <- server
			}
		})
	}
	var lost <-chan time.Time
	for {
		select {
		case server := <-finished:
			if server == r.leader {
				return nil, 0
			}
			faster = append(faster, server)
			if len(faster) == majority(1+len(r.followers)) {
				took = time.Since(begin)
				lost = time.After(max(r.least, slowFactor*took) - took)
			}
		case <-lost:
			return faster, took
		case <-ctx.Done():
			return nil, 0
		}
	}
}

package sweep

import (
	"context"
	"iter"
	"sync"

	"golang.org/x/sync/errgroup"
)

// This file wakes the keys that a sweep has selected.

const (
	// wakesMax is how many keys a sweep wakes at a time, if the program has not asked for that sweep. It is half of the
	// connections that a State uses by default, so that requests continue.
	wakesMax = 8
	// urgentWakesMax replaces wakesMax if the program waits for the sweep's end, or if the keys certainly lack their alarms.
	urgentWakesMax = 16
)

// Outcome counts the keys of a sweep.
type Outcome struct {
	Woken, Failures int
	Failure         error // the first; nil without failures
}

// WakeRequested calls wake for each key, for a sweep that the program has asked for. It does not rest, unlike
// [WakePage], because the program has chosen the time. A key that fails does not keep the others from their calls.
func WakeRequested(ctx context.Context, keys iter.Seq[string], wake func(ctx context.Context, key string) error) Outcome {
	return wakeEach(ctx, keys, urgentWakesMax, wake)
}

func wakeEach(ctx context.Context, keys iter.Seq[string], limit int, wake func(context.Context, string) error) Outcome {
	var outcome Outcome
	var mu sync.Mutex
	var wakes errgroup.Group // it has no context, so a failure cancels no other call
	wakes.SetLimit(limit)
	for key := range keys {
		wakes.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, CallTimeout)
			defer cancel()
			err := wake(ctx, key)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				outcome.Failures++
			} else {
				outcome.Woken++
			}
			return err
		})
	}
	outcome.Failure = wakes.Wait()
	return outcome
}

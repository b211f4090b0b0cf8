package healthcheck

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

const (
	// A wave is a group of activations that are released together. Each is twice as large as the last,
	// so that few are lost if the other members have fallen sick too.
	waveMin, waveMax = 2, 64
	// stopWait is how long a wave waits for its activations to stop. Slower ones count in a later wave.
	stopWait = time.Second
	// unconfirmedWait is the time for a wave of a kind whose starts the cluster does not report.
	unconfirmedWait = 250 * time.Millisecond
	pollInterval    = 10 * time.Millisecond
)

// releaseInWaves releases a kind's activations. Each wave waits until the other members have started
// the previous one, so they set the pace. If they fail to start most of a wave, releaseInWaves stops,
// and returns one of those placements.
func (e *evacuation) releaseInWaves(ctx context.Context, kind Kind) (stranded *Placement) {
	var stopped, stopping []Activation
	rest := kind.Activations
	for limit := waveMin; len(rest) > 0 && ctx.Err() == nil; limit = min(2*limit, waveMax) {
		if !e.survey.mayRelease(kind.Name) {
			break
		}
		size := min(limit, len(rest))
		nextWave := time.Now()
		if rate := e.member.LeaveRate(); rate > 0 {
			size = min(size, rate)
			nextWave = nextWave.Add(time.Duration(size) * time.Second / time.Duration(rate))
		}
		wave := rest[:size]
		rest = rest[size:]
		release(ctx, wave)

		if kind.Confirms {
			stopped, stopping = splitStopped(append(stopping, wave...))
			failed := awaitSuccessors(ctx, e.member, stopped)
			if 2*len(failed) > len(stopped) && ctx.Err() == nil {
				return &failed[0]
			}
		} else {
			ctxtime.Sleep(ctx, unconfirmedWait)
		}
		ctxtime.Sleep(ctx, time.Until(nextWave))
	}
	return nil
}

// release stops a wave, and waits for that for up to stopWait.
func release(ctx context.Context, wave []Activation) {
	for _, a := range wave {
		a.Release()
	}
	ctx, cancel := context.WithTimeout(ctx, stopWait)
	defer cancel()
	isStopping := func(a Activation) bool { return !a.HasStopped() }
	for ctx.Err() == nil && slices.ContainsFunc(wave, isStopping) {
		ctxtime.Sleep(ctx, pollInterval)
	}
}

func splitStopped(list []Activation) (stopped, stopping []Activation) {
	for _, a := range list {
		if a.HasStopped() {
			stopped = append(stopped, a)
		} else {
			stopping = append(stopping, a)
		}
	}
	return stopped, stopping
}

// awaitSuccessors places the identities again, and returns those that no other member has started.
func awaitSuccessors(ctx context.Context, member Member, stopped []Activation) (failed []Placement) {
	errs := make([]error, len(stopped))
	var calls sync.WaitGroup
	for i, a := range stopped {
		calls.Go(func() { errs[i] = member.AwaitSuccessor(ctx, a.Placement()) })
	}
	calls.Wait()
	for i, err := range errs {
		if err != nil {
			failed = append(failed, stopped[i].Placement())
		}
	}
	return failed
}

package admincmd

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

const (
	// rebalanceGrace is how long to wait for the moves in flight after an interrupt.
	rebalanceGrace = 10 * time.Second
	// rebalanceFailuresMax is the number of failures that are reported individually.
	rebalanceFailuresMax = 100
)

// execute performs the moves, within the limits of --at-once and --rate. If it is interrupted or
// the cluster becomes unavailable, it starts no more moves and waits for those in flight.
func (r *rebalanceCmd) execute(ctx context.Context, c *lookupclient.Client, moves []plannedMove) error {
	begin := time.Now()
	bar := r.NewIdentityProgress("moving", int64(len(moves)))
	stop, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// Moves in flight get rebalanceGrace to finish after an interrupt.
	calls, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(rebalanceGrace, end) })()
	work, done := make(chan plannedMove), make(chan plannedMove)
	var movers sync.WaitGroup
	for range min(r.parallel, len(moves)) {
		movers.Go(func() { // exits when work is closed
			for m := range work {
				if err := r.move(calls, c, m); err != nil {
					cancel(err)
				}
				done <- m
			}
		})
	}
	go func() { // exits after all movers
		r.dispatch(stop, work, moves)
		close(work)
		movers.Wait()
		close(done)
	}()
	var err error
	for m := range done {
		if e := r.recordResult(m.line, bar); err == nil && e != nil {
			err = e
			cancel(e)
		}
		bar.Add(1)
	}
	bar.Done()
	r.Logf("moved %s of %s in %v%s", humanize.Comma(int64(r.result.Moved)), humanize.Comma(int64(r.result.Planned)),
		time.Since(begin).Round(10*time.Millisecond), r.notMovedText())
	switch {
	case err != nil:
		return err
	case ctx.Err() != nil:
		r.Logf("run the command again to continue")
		return context.Cause(ctx)
	case stop.Err() != nil:
		return context.Cause(stop)
	}
	return r.failures.Err()
}

// dispatch sends the moves to the workers, no faster than --rate.
func (r *rebalanceCmd) dispatch(ctx context.Context, work chan<- plannedMove, moves []plannedMove) {
	begin := time.Now()
	for i, m := range moves {
		if r.rate > 0 {
			due := begin.Add(time.Duration(i) * time.Second / time.Duration(r.rate))
			ctxtime.Sleep(ctx, time.Until(due))
		}
		if ctx.Err() != nil {
			return
		}
		select {
		case work <- m:
		case <-ctx.Done():
			return
		}
	}
}

// move performs one move and records its outcome in m.line. It returns an error only if no further
// moves should be started.
func (r *rebalanceCmd) move(ctx context.Context, c *lookupclient.Client, m plannedMove) error {
	ctx, cancel := context.WithTimeout(ctx, r.wait)
	defer cancel()
	p, err := c.Move(ctx, m.request)
	if err == nil {
		m.line.Member, m.line.Epoch, m.line.Outcome = string(p.Member), uint64(p.Epoch), apiv1.RebalanceMove_MOVED
		if p.Member != m.request.To {
			m.line.Outcome = apiv1.RebalanceMove_ELSEWHERE
		}
		return nil
	}
	e, ok := errors.AsType[*lookupclient.Error](err)
	if !ok {
		e = &lookupclient.Error{Reason: apiv1.ReasonUnsettled, Message: err.Error()} // --wait has expired
	}
	m.line.Error = &apiv1.Error{Reason: string(e.Reason), Message: e.Message, Metadata: e.Metadata}
	switch {
	case errors.Is(e, lookupclient.ErrNotPlaced), errors.Is(e, lookupclient.ErrFenced):
		m.line.Outcome = apiv1.RebalanceMove_OVERTAKEN
	case errors.Is(e, lookupclient.ErrUnsettled), errors.Is(e, lookupclient.ErrOutcomeUnknown):
		m.line.Outcome = apiv1.RebalanceMove_UNFINISHED
	default:
		m.line.Outcome = apiv1.RebalanceMove_REFUSED
	}
	if errors.Is(e, lookupclient.ErrUnavailable) || errors.Is(e, lookupclient.ErrClusterMismatch) {
		return err
	}
	return nil
}

// recordResult counts and prints the outcome of a move.
func (r *rebalanceCmd) recordResult(line *apiv1.RebalanceMove, bar *cli.Progress) error {
	failed := line.Outcome != apiv1.RebalanceMove_MOVED
	switch line.Outcome {
	case apiv1.RebalanceMove_MOVED:
		r.result.Moved++
	case apiv1.RebalanceMove_ELSEWHERE:
		r.result.Elsewhere++
	case apiv1.RebalanceMove_OVERTAKEN:
		r.result.Overtaken++
	case apiv1.RebalanceMove_UNFINISHED:
		r.result.Unfinished++
		r.failures.Add(apiv1.ReasonUnsettled)
	default:
		r.result.Refused++
		r.failures.Add(apiv1.Reason(line.Error.GetReason()))
	}
	if failed && len(r.result.Failures) < rebalanceFailuresMax {
		r.result.Failures = append(r.result.Failures, line)
		if r.Printer.Format == output.Table {
			bar.Clear()
			r.Logf("%s/%s to %s: %s", line.Kind, line.Key, line.To, outcomeText(line))
		}
	}
	if r.Printer.Format == output.JSONL {
		return r.Printer.Print(line, nil)
	}
	return nil
}

// outcomeText describes a move that did not reach its target.
func outcomeText(line *apiv1.RebalanceMove) string {
	switch line.Outcome {
	case apiv1.RebalanceMove_ELSEWHERE:
		return "placed on " + line.Member + ", because the target has refused it, has failed to load it, or is no longer eligible"
	case apiv1.RebalanceMove_OVERTAKEN:
		return "no longer needed: " + line.Error.GetMessage()
	case apiv1.RebalanceMove_UNFINISHED:
		return "still in progress: " + line.Error.GetMessage()
	}
	return "rejected: " + line.Error.GetReason() + "  " + line.Error.GetMessage()
}

// notMovedText summarizes the moves that did not reach their targets.
func (r *rebalanceCmd) notMovedText() (text string) {
	started := r.result.Moved + r.result.Elsewhere + r.result.Overtaken + r.result.Unfinished + r.result.Refused
	for _, x := range []struct {
		n    uint64
		what string
	}{
		{r.result.Elsewhere, "placed elsewhere"},
		{r.result.Overtaken, "no longer needed"},
		{r.result.Unfinished, "still in progress"},
		{r.result.Refused, "rejected"},
		{r.result.Planned - started, "not started"},
	} {
		if x.n > 0 {
			text += fmt.Sprintf("; %s %s", humanize.Comma(int64(x.n)), x.what)
		}
	}
	return text
}

package termprobe

import (
	"context"
	"sync"
	"time"
)

// poll collects the reports of one probe.
type poll struct {
	poller *Poller
	cancel context.CancelFunc // ends the calls in flight
	calls  sync.WaitGroup

	mu         sync.Mutex
	tally      *Tally
	rest       []string // the voters that are not asked yet
	confirmers []string // the voters whose reports have counted
}

// run asks the voters in first, which must suffice for a majority. It asks the rest once one of them
// has failed or is late.
func (p *poll) run(ctx context.Context, first []string) {
	ctx, p.cancel = context.WithTimeout(ctx, p.poller.Timeout)
	defer p.cancel()
	late := time.AfterFunc(p.poller.Stagger, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.askRestLocked(ctx)
	})
	defer late.Stop()

	for _, name := range first[1:] {
		p.calls.Go(func() { p.ask(ctx, name) })
	}
	// With three voters this is usually the only call, and another goroutine would delay it.
	p.ask(ctx, first[0])
	p.calls.Wait()
}

func (p *poll) ask(ctx context.Context, server string) {
	report := Report{Server: server, Term: p.poller.Term(ctx, server)}

	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.tally.Confirmed(): // the report is no longer needed
	case !p.tally.Add(report):
		p.askRestLocked(ctx)
	default:
		p.confirmers = append(p.confirmers, server)
		if p.tally.Confirmed() {
			p.rest = nil
			p.cancel()
		}
	}
}

// askRestLocked has an effect only while a call to one of the first voters is in flight, so run waits
// for the calls that it starts.
func (p *poll) askRestLocked(ctx context.Context) {
	for _, name := range p.rest {
		p.calls.Go(func() { p.ask(ctx, name) })
	}
	p.rest = nil
}

package offer

import (
	"context"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

// Report proposes a member's reports, and returns their outcomes. Each must be a valid
// [fsm.Confirm], [fsm.Fail], [fsm.Release], [fsm.SetAlarm] or [fsm.EndAlarm].
//
// The confirmation of an open offer commits it as settled: the usual placement enters the log here.
// Any other report on an offer is proposed after the offer has been committed, if necessary as pending.
func (tr *Tracker) Report(ctx context.Context, owner placement.Incarnation, reports []fsm.Body) []raftgroup.Outcome {
	var c commit
	// The reports are proposed in up to two rounds. These lists hold their indexes.
	var (
		offered   []int // on an open offer, which the first round commits; one for each offer of c
		unrelated []int // on no offer; they join the first round, if there is one
		later     []int // must follow their offer's commit, in the second round
	)
	var awaited []chan struct{}
	tr.mu.Lock()
	for i, r := range reports {
		order, confirms := orderOf(owner, r)
		switch o := tr.findLocked(order); {
		case o == nil:
			unrelated = append(unrelated, i)
		case o.committed != nil:
			later, awaited = append(later, i), append(awaited, o.committed)
		default:
			c.add(o, confirms)
			offered = append(offered, i)
			if !confirms {
				later = append(later, i)
			}
		}
	}
	tr.mu.Unlock()

	outcomes := make([]raftgroup.Outcome, len(reports))
	if len(offered) == 0 {
		later = append(unrelated, later...)
	} else {
		others := make([]fsm.Command, len(unrelated))
		for n, i := range unrelated {
			others[n].Body = reports[i]
		}
		first := tr.commit(&c, others)
		for n, i := range append(offered, unrelated...) {
			outcomes[i] = first[n]
		}
		for n, i := range offered {
			// The verdict of a Confirm that follows the Place. The Place may have made another placement.
			r, terms := &outcomes[i].Result, &c.offers[n].terms
			_, r.Verdict = r.Entry.Confirm(terms.Owner, terms.Epoch)
		}
	}
	awaitCommits(ctx, awaited)
	if len(later) > 0 {
		second := tr.propose(ctx, len(later), func(n int) fsm.Command { return fsm.Command{Body: reports[later[n]]} })
		for n, i := range later {
			outcomes[i] = second[n]
		}
	}
	return outcomes
}

// Expect announces reports that have arrived and wait for their turn. Their offers get more time,
// because committing them as pending would double the work of a log that is already behind.
func (tr *Tracker) Expect(owner placement.Incarnation, reports []fsm.Body) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, r := range reports {
		order, _ := orderOf(owner, r)
		if o := tr.findLocked(order); o != nil {
			o.expected = true
		}
	}
}

// orderOf returns the order that a report responds to.
func orderOf(owner placement.Incarnation, report fsm.Body) (order Order, confirms bool) {
	switch r := report.(type) {
	case *fsm.Confirm:
		return Order{r.Identity, owner, r.Epoch}, true
	case *fsm.Fail:
		return Order{r.Identity, owner, r.Epoch}, false
	case *fsm.Release:
		return Order{r.Identity, owner, r.Epoch}, false
	}
	return Order{}, false
}

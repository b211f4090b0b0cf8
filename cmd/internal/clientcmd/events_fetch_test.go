package clientcmd

import (
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/lookupclient/apiv1"
)

// partialList returns what a server with random gaps would list of a log, up to index.
func partialList(r *rand.Rand, log []*apiv1.Event, index uint64, limit int) *apiv1.ListEventsResponse {
	list := &apiv1.ListEventsResponse{Read: &apiv1.Read{Index: index}}
	for after := r.Uint64N(8); after < index; {
		last := min(index, after+1+r.Uint64N(6))
		list.Gaps = append(list.Gaps, &apiv1.EventGap{AfterIndex: after, LastIndex: last})
		after = last + 1 + r.Uint64N(12)
	}
	for _, e := range log {
		// A gap can hold some events, because each queue evicts by itself.
		if e.Index <= index && (!inGap(list.Gaps, e.Index) || r.IntN(4) == 0) {
			list.Events = append(list.Events, e)
		}
	}
	if len(list.Events) > limit {
		list.Events, list.More = list.Events[len(list.Events)-limit:], true
		list.Gaps = slices.DeleteFunc(list.Gaps, func(g *apiv1.EventGap) bool { return g.LastIndex < list.Events[0].Index })
	}
	return list
}

// The result is in log order, repeats nothing, and accounts for each event that it lacks. No gap remains
// where another server is complete.
func TestFillGaps_Random(t *testing.T) {
	r := rand.New(rand.NewPCG(testseed.Get(t), 0))
	const last = 20
	for range 5000 {
		var log []*apiv1.Event // Term is the position
		for index := range uint64(last) {
			for range r.IntN(3) {
				log = append(log, &apiv1.Event{Index: index + 1, Term: uint64(len(log))})
			}
		}
		limit := 1 + r.IntN(30)
		list := partialList(r, log, last, limit)
		others := []*apiv1.ListEventsResponse{partialList(r, log, last-r.Uint64N(5), limit), partialList(r, log, last, limit)}
		first := proto.CloneOf(list)
		for _, other := range others {
			fillGaps(list, other, limit)
		}
		fail := func(problem string, e *apiv1.Event) {
			t.Fatalf("%s: %v\nlimit %d\nfirst: %v\nothers: %v\ngot: %v", problem, e, limit, first, others, list)
		}
		for i, e := range list.Events {
			if i >= limit || (i > 0 && e.Term <= list.Events[i-1].Term) {
				fail("out of order, or beyond the limit", e)
			}
		}
		for _, e := range log {
			beforeLimit := list.More && e.Index <= list.Events[0].Index
			if !slices.Contains(list.Events, e) && !inGap(list.Gaps, e.Index) && !beforeLimit {
				fail("silently missing", e)
			}
			for _, other := range others {
				if !other.More && e.Index <= other.Read.Index && !inGap(other.Gaps, e.Index) && inGap(list.Gaps, e.Index) {
					fail("in a gap that another server covers", e)
				}
			}
		}
	}
}

package pipeline

import (
	"cmp"
	"sync"
	"time"

	"github.com/berth/berth/internal/callgroup"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/requestlimit"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/snapshot"
)

// highestRole is the highest role that a call on a pipeline needs.
const highestRole = role.Client

// receiver handles one message of a stream. It treats an ordinary call as a group of one, and expands
// a call of a group only if it needs more than a lookup under the read lease.
type receiver struct {
	*stream
	arrived time.Time

	// In each list, the calls of a group are adjacent and in order.
	received []callgroup.Group
	reads    []arrival            // calls that the read lease may cover
	found    []snapshot.Placement // for each of reads
	rest     []arrival            // calls to start
	refused  []*apiv1.CallResult
}

// arrival is a call that has not been started.
type arrival struct {
	group    *callgroup.Group
	position int
	lookedUp bool // its identity is not settled under the read lease
}

// receivers holds lists for reuse. A stream that waits for its next message retains none.
var receivers = sync.Pool{New: func() any { return new(receiver) }}

// receive handles messages until the stream ends.
func (s *stream) receive() error {
	for {
		m := &apiv1.CallBatch{}
		cost, err := requestlimit.Receive(s.transport, m)
		if err != nil {
			return err
		}
		r := receivers.Get().(*receiver)
		r.stream, r.arrived = s, time.Now()
		if err := r.handle(m, cost); err != nil {
			return err
		}
		*r = receiver{received: emptied(r.received), reads: emptied(r.reads), found: emptied(r.found), rest: emptied(r.rest)}
		receivers.Put(r)
	}
}

func emptied[T any](list []T) []T {
	clear(list)
	return list[:0]
}

// handle handles a message, whose decoded form takes cost bytes.
func (r *receiver) handle(m *apiv1.CallBatch, cost int) error {
	if err := r.open(m); err != nil {
		return err
	}
	r.countCalls()
	for i := range r.received {
		r.sort(&r.received[i])
	}
	if len(r.refused) > 0 {
		r.send(&apiv1.ResultBatch{Results: r.refused})
	}
	r.serveLeased()
	if err := r.start(r.rest, r.arrived, cost); err != nil {
		return err
	}
	r.cancel(m.Cancel)
	return nil
}

// countCalls attributes the message's calls to the caller, once for each run of one method.
func (r *receiver) countCalls() {
	methodAt := func(i int) string {
		method, _ := callgroup.Request(r.received[i].Common)
		return method
	}
	for i := 0; i < len(r.received); {
		method, n := methodAt(i), 0
		for ; i < len(r.received) && methodAt(i) == method; i++ {
			n += r.received[i].Len()
		}
		r.Server.Backend.Monitor().ObserveCaller(r.ctx, cmp.Or(method, apiv1.Pipeline_Exchange_FullMethodName), n)
	}
}

// open checks the form of a whole message before any of its calls is started.
func (r *receiver) open(m *apiv1.CallBatch) error {
	for _, c := range m.Calls {
		r.received = append(r.received, callgroup.Single(c))
	}
	calls := len(m.Calls)
	for _, lists := range m.Groups {
		g, err := callgroup.Open(lists)
		if err != nil {
			return apimsg.Invalid("malformed group %d: %v", lists.Common.GetId(), err)
		}
		r.received, calls = append(r.received, g), calls+g.Len()
	}
	if calls > apiv1.BatchMax {
		return apimsg.Invalid("%d calls, at most %d are allowed in one batch", calls, apiv1.BatchMax)
	}
	return nil
}

// sort adds each call of a group to reads, rest or refused.
func (r *receiver) sort(g *callgroup.Group) {
	caller := access.CallerOf(r.ctx)
	limited, leased := !caller.Unlimited(highestRole), mayUseLease(g.Common) && !r.maySample(g.Common)
	method, request := callgroup.Request(g.Common)
	allowed := limited && request != nil && caller.Authorize(method, request) == nil
	for i := range g.Len() {
		id := g.Identity(i)
		if limited && !(allowed && caller.MayUse(id.Kind)) && r.refuse(g.Call(i)) {
			continue
		}
		if !leased {
			r.rest = append(r.rest, arrival{group: g, position: i})
			continue
		}
		if id.Validate() != nil {
			id = placement.Identity{} // is not found, so the handler rejects it
		}
		r.reads, r.found = append(r.reads, arrival{group: g, position: i}), append(r.found, snapshot.Placement{Identity: id})
	}
}

// refuse reports whether the stream's caller may not make a call, and if so, adds it to refused.
func (r *receiver) refuse(c *apiv1.Call) bool {
	method, request := callgroup.Request(c)
	if request == nil {
		return false // it is declined
	}
	caller := access.CallerOf(r.ctx)
	err := caller.Authorize(method, request)
	if err != nil {
		r.refused = append(r.refused, resultOf(c.Id, nil, err))
		r.Observe(method, err, time.Since(r.arrived), 1)
		r.Guard.Refused(r.ctx, method, err)
	}
	return err != nil
}

// mayUseLease reports whether a read lease can serve a call if its identity is settled.
func mayUseLease(c *apiv1.Call) bool {
	if r := c.Lookup; r != nil {
		leased := r.Level == apiv1.Level_UNSPECIFIED || r.Level == apiv1.Level_LEASED
		return leased && isPlainLookup(r)
	}
	return apimsg.LooksUpFirst(c.Place)
}

// isPlainLookup reports whether a lookup has no option besides its level.
func isPlainLookup(r *apiv1.LookupRequest) bool {
	return !r.Explain && r.MinIndex == 0 && r.MaxStaleness == nil
}

// serveLeased responds to the reads that the read lease covers, and adds the others to rest.
func (r *receiver) serveLeased() {
	if len(r.reads) == 0 {
		return
	}
	read := r.Handler.LookUpLeased(r.ctx, r.found)
	if read == nil {
		r.rest = append(r.rest, r.reads...)
		return
	}
	settled, places := apimsg.SettledResults{Room: len(r.reads)}, 0
	for i, a := range r.reads {
		if r.found[i].Entry.Phase != placement.Settled { // rule H3
			a.lookedUp = true
			r.rest = append(r.rest, a)
			continue
		}
		settled.Add(a.group.ID(a.position), r.found[i].Entry, r.found[i].Owner, false)
		if a.group.Common.Lookup == nil {
			places++
		}
		r.Server.Backend.CountLookup(serving.ByLease)
	}
	if settled.Message != nil {
		took := time.Since(r.arrived)
		r.Observe(apiv1.Placements_Lookup_FullMethodName, nil, took, len(settled.Message.Ids)-places)
		r.Observe(apiv1.Placements_Place_FullMethodName, nil, took, places)
		r.send(&apiv1.ResultBatch{Settled: settled.Message, Read: read})
	}
}

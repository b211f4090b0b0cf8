package lookupclient

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/sharedcall"
	"github.com/berth/berth/placement"
)

const (
	// staleInterval is the least time between two calls while the cluster has a leader. During an
	// outage there is none, because requests then have no other way to their owners.
	staleInterval = 20 * time.Millisecond
	// staleStallAfter is how long a call to an unresponsive server holds up the next.
	staleStallAfter = 100 * time.Millisecond
)

// errAbsent is the result for an identity that has no placement, not even an unsettled one.
var errAbsent = fmt.Errorf("%w", ErrNotPlaced)

// staleLookups reads owners from the state of any server. In an overloaded process, every
// request that waits for an owner needs that, so the lookups share calls and have a budget.
type staleLookups struct {
	client   *Client
	isUrgent func() bool // if so, staleInterval does not apply
	queue    sharedcall.Queue[placement.Identity, staleResult]
	lastCall atomic.Pointer[time.Time]
}

type staleResult struct {
	placement Placement
	err       error
}

func newStaleLookups(c *Client, isUrgent func() bool) *staleLookups {
	s := &staleLookups{client: c, isUrgent: isUrgent}
	s.queue.Call, s.queue.SizeMax = s.lookUpAll, BatchMax
	s.queue.Serializer = &sharedcall.Serializer{StallAfter: staleStallAfter}
	return s
}

// lookUp returns the settled placement of id. It does not cache the result.
func (s *staleLookups) lookUp(ctx context.Context, id placement.Identity) (Placement, error) {
	if id.Validate() != nil { // it could fail the whole call
		return Placement{}, ErrNotPlaced
	}
	ctx, cancel := context.WithTimeout(ctx, lastKnownAfter)
	defer cancel()
	result, err := s.queue.Do(ctx, id)
	if err != nil {
		return Placement{}, (&Error{Reason: apiv1.ReasonUnreachable, Message: err.Error()}).withContextErr(ctx)
	}
	return result.placement, result.err
}

// lookUpAll makes one call for each kind, because a server rejects the whole call if the client's
// certificate lacks one of its kinds.
func (s *staleLookups) lookUpAll(ctx context.Context, ids []placement.Identity) ([]staleResult, error) {
	if last := s.lastCall.Load(); last != nil && !s.isUrgent() {
		ctxtime.Sleep(ctx, staleInterval-time.Since(*last))
	}
	if err := ctx.Err(); err != nil { // the cluster has named all these owners meanwhile
		return nil, err
	}
	s.lastCall.Store(new(time.Now()))

	byKind := map[string]map[placement.Identity]staleResult{}
	for _, id := range ids {
		if byKind[id.Kind] == nil {
			byKind[id.Kind] = map[placement.Identity]staleResult{}
		}
		byKind[id.Kind][id] = staleResult{}
	}
	var calls sync.WaitGroup
	for _, ofKind := range byKind {
		calls.Go(func() { s.fill(ctx, ofKind) })
	}
	calls.Wait()

	results := make([]staleResult, len(ids))
	for i, id := range ids {
		results[i] = byKind[id.Kind][id]
	}
	return results, nil
}

// fill looks up the keys of results in one call.
func (s *staleLookups) fill(ctx context.Context, results map[placement.Identity]staleResult) {
	ids := slices.Collect(maps.Keys(results))
	// Unlike Lookup, BatchLookup does not wait for a placement to settle.
	req := &apiv1.BatchLookupRequest{Identities: identities(ids), Level: apiv1.Level_STALE}
	resp, err := s.client.api.BatchLookup(ctx, req)
	for i, id := range ids {
		switch {
		case err != nil:
			results[id] = staleResult{err: err}
		case len(resp.Results) != len(ids):
			results[id] = staleResult{err: ErrNotPlaced}
		case resp.Results[i].Error.GetReason() == string(apiv1.ReasonNotPlaced):
			results[id] = staleResult{err: errAbsent}
		case resp.Results[i].Error != nil:
			results[id] = staleResult{err: ErrNotPlaced}
		default:
			results[id] = staleResult{placement: placementOf(resp.Results[i].Placement, resp.Read)}
		}
	}
}

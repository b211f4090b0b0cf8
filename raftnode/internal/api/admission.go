package api

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader"
	"github.com/berth/berth/snapshot"
)

// Admission control of placements. The leader sheds new work here, before it proposes anything.
const (
	// These bound how many placements the leader works on concurrently. The minimum is two full
	// batches. The maximum keeps a fast log and its members busy; more would only lengthen their
	// queues.
	placementsInProgressMin = 2 * BatchMax
	placementsInProgressMax = 8192
	// placementsWaitingMax is how many placements may wait for admission.
	placementsWaitingMax = 1 << 19
	// admissionWait is how long a call may wait for admission. Waiting costs the cluster less than
	// a retry, which has to be sent and decoded again.
	admissionWait = time.Second
	// admissionHold is how long a committed placement still counts as in progress. After that it
	// only waits for its member, and a slow or dead member must not keep other placements out.
	admissionHold = 200 * time.Millisecond
	// retryOverloaded is the retry hint of a call that was shed.
	retryOverloaded = 250 * time.Millisecond
	// lightClientMax is how many unfinished placements a client may have and still be served by a
	// member that is busy. The leader sheds heavier clients first.
	lightClientMax = 16
	// saturationSample is for how many new identities of a batch the leader predicts the owner.
	saturationSample = 16
)

// clientHeader names the client of a forwarded call, so that the clients of one follower get
// separate shares. It is trusted only on the peer port.
const clientHeader = "berth-client"

// clientOf returns the name under which a call gets its fair share: its connection's address.
func clientOf(ctx context.Context) string {
	if forwardedBy(ctx) != "" {
		if names := metadata.ValueFromIncomingContext(ctx, clientHeader); len(names) > 0 {
			return names[0]
		}
	}
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil {
		return p.Addr.String()
	}
	return ""
}

// admissionControl decides which placements the leader takes on.
type admissionControl struct {
	gate *fairGate

	mu         sync.Mutex
	unfinished map[string]int // by client: identities in calls that have not returned
}

func newAdmissionControl() *admissionControl {
	gate := newFairGate(placementsInProgressMin, placementsInProgressMax, placementsWaitingMax)
	return &admissionControl{gate: gate, unfinished: map[string]int{}}
}

// count adds n to a client's unfinished identities and returns their number.
func (c *admissionControl) count(client string, n int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	n += c.unfinished[client]
	if c.unfinished[client] = n; n == 0 {
		delete(c.unfinished, client)
	}
	return n
}

// admission is the permission to place some identities.
type admission struct {
	control *admissionControl
	client  string
	size    int
	release func() // releases the gate; nil if the call has not passed it
	hold    *time.Timer
}

// committed records that the placements are in the log.
func (a *admission) committed() { a.hold = time.AfterFunc(admissionHold, a.release) }

// done records that the call has finished.
func (a *admission) done() {
	if a.hold != nil {
		a.hold.Stop()
	}
	if a.release != nil {
		a.release()
	}
	a.control.count(a.client, -a.size)
}

// admit waits until the leader can take on the placement of ids, or returns OVERLOADED. The caller
// must call done on the result.
func (c *admissionControl) admit(ctx context.Context, t leaderHandle, near placement.Near, ids ...placement.Identity) (*admission, error) {
	a := &admission{control: c, client: clientOf(ctx), size: max(1, len(ids))}
	limit := leader.Full
	if c.count(a.client, a.size) > lightClientMax {
		limit = leader.Busy
	}
	if err := checkOwners(t, limit, near, ids); err != nil {
		a.done()
		return nil, err
	}
	wait := admissionWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2) // the rest is for the work itself
	}
	if a.release = c.gate.enter(ctx, a.client, a.size, wait); a.release != nil {
		return a, nil
	}
	a.done()
	if err := ctx.Err(); err != nil {
		return nil, outcomeError(err)
	}
	return nil, overloaded(nil, "the leader has too many placements in progress")
}

// checkOwners returns OVERLOADED if the likely owner of a new identity among ids has reached the
// given saturation.
func checkOwners(t leaderHandle, limit leader.Saturation, near placement.Near, ids []placement.Identity) error {
	v, sampled := t.group.View(), 0
	for _, id := range ids {
		saturated := t.driver.Saturated(id.Kind)
		if len(saturated) == 0 {
			continue
		}
		if e, _ := v.Lookup(id); e.Phase != placement.Absent || id.Validate() != nil {
			continue // it adds no activation
		}
		if owner := likelyOwner(v, id, near); saturated[owner] >= limit {
			name, data := v.Incarnation(owner).ID, identityData(id)
			data["member"] = string(name)
			return overloaded(data, "%v would be placed on %s, which has too many activations waiting", id, name)
		}
		if sampled++; sampled == saturationSample {
			break
		}
	}
	return nil
}

// likelyOwner returns the incarnation that the kind's strategy would choose in v, or zero.
func likelyOwner(v *snapshot.View, id placement.Identity, near placement.Near) placement.Incarnation {
	q, settings := queryOf(v, id, placement.Epoch(v.Index)) // any epoch will do for a random strategy
	q.Near = near
	var eligible []*placement.Member
	for m := range v.Members() {
		if q.Excluded(settings, m) == 0 {
			eligible = append(eligible, m)
		}
	}
	if len(eligible) == 0 {
		return 0
	}
	return placement.StrategyNamed(settings.Strategy).Choose(q, eligible).Owner
}

func overloaded(data map[string]string, format string, args ...any) error {
	return apiv1.Status(apiv1.ReasonOverloaded, fmt.Sprintf(format, args...)+"; nothing was changed", data, retryOverloaded).Err()
}

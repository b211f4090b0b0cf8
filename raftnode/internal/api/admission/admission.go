package admission

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/serving"
)

const (
	// These bound how many placements the leader works on concurrently. The minimum is two full
	// batches. The maximum keeps a fast log and its members busy; more would only lengthen their
	// queues.
	placementsInProgressMin = 2 * apiv1.BatchMax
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
)

// Control decides which placements the leader takes on.
type Control struct {
	gate     *fairGate
	lockGate *fairGate // separate, so that slow members do not delay locks

	mu         sync.Mutex
	unfinished map[string]int // by client: identities in calls that have not returned
}

// New returns the admission control of a server.
func New() *Control {
	return &Control{
		gate:       newFairGate(placementsInProgressMin, placementsInProgressMax, placementsWaitingMax),
		lockGate:   newFairGate(placementsInProgressMin, placementsInProgressMax, placementsWaitingMax),
		unfinished: map[string]int{},
	}
}

// count adds n to a client's unfinished identities and returns their number.
func (c *Control) count(client string, n int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	n += c.unfinished[client]
	c.unfinished[client] = n
	if n == 0 {
		delete(c.unfinished, client)
	}
	return n
}

// Ticket is the permission to place some identities.
type Ticket struct {
	control *Control
	client  string
	size    int
	release func() // releases the gate; nil if the call has not passed it
	hold    *time.Timer
	owners  ownerChooser
}

// Committed records that the placements are in the log.
func (a *Ticket) Committed(ctx context.Context) {
	a.hold = time.AfterFunc(admissionHold, a.release)
	a.owners.passOn(ctx)
}

// Done records that the call has finished.
func (a *Ticket) Done() {
	if a.hold != nil {
		a.hold.Stop()
	}
	if a.release != nil {
		a.release()
	}
	a.control.count(a.client, -a.size)
}

// Finished records that n of the placements are finished before the rest.
func (a *Ticket) Finished(n int) {
	if n > 0 {
		a.size -= n
		a.control.count(a.client, -n)
	}
}

// Begin counts n placements of the calling client, and returns how many it now has unfinished. The
// caller must call Done on the result.
func (c *Control) Begin(ctx context.Context, t serving.Leader, n int) (a *Ticket, unfinished int) {
	a = &Ticket{control: c, client: serving.ClientOf(ctx), size: n, owners: ownerChooser{Leader: t}}
	return a, c.count(a.client, n)
}

// Enter waits for the client's turn, or returns OVERLOADED.
func (a *Ticket) Enter(ctx context.Context) (err error) {
	a.release, err = enterGate(ctx, a.control.gate, a.client, a.size, "placements")
	return err
}

// AdmitLocks waits until the leader can take on n lock requests, or returns OVERLOADED. The caller
// must call release, at least once, after it has proposed them.
func (c *Control) AdmitLocks(ctx context.Context, n int) (release func(), err error) {
	return enterGate(ctx, c.lockGate, serving.ClientOf(ctx), n, "lock requests")
}

func enterGate(ctx context.Context, gate *fairGate, client string, n int, what string) (release func(), err error) {
	wait := admissionWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2) // the rest is for the work itself
	}
	release = gate.enter(ctx, client, n, wait)
	if release != nil {
		return release, nil
	}
	if err := ctx.Err(); err != nil {
		return nil, apimsg.OutcomeError(err)
	}
	return nil, overloaded(nil, "the leader has too many %s in progress", what)
}

func overloaded(data map[string]string, format string, args ...any) error {
	return apiv1.Status(apiv1.ReasonOverloaded, fmt.Sprintf(format, args...)+"; nothing was changed", data, retryOverloaded).Err()
}

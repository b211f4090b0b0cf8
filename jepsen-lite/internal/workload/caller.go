package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// Journal records operations. [history.Recorder] implements it.
type Journal interface {
	Invoke(history.Call) (op uint64)
	Record(history.Event)
}

// RequestSource returns the retry fields for a new change of a caller that has seen a log index.
type RequestSource interface {
	NewRequest(knownIndex uint64) *apiv1.Retry
}

// Caller calls the cluster and records each invocation and result. The clients of all tiers use it;
// they choose the timing, the identities and the timeouts. It is not safe for concurrent use.
type Caller struct {
	// Name is the client's name in the history. After an unknown outcome the caller continues under
	// a new name, because that operation may still be in progress.
	Name string
	// Server is the only server that the caller uses, or empty if it uses any.
	Server string
	// API is the client through which calls are sent.
	API     apiv1.PlacementsClient
	Journal Journal
	Random  *rand.Rand
	// Requests chooses the retry fields of changes. If it is nil, each gets a random request ID.
	Requests RequestSource
	// Patient makes the caller wait for every change. Otherwise one change in three is canceled
	// after a short time and retried, possibly much later.
	Patient bool
	// Stale sends all lookups at the stale level but records them as linearizable. This violates
	// linearizability on purpose.
	Stale bool

	unknown int                           // number of operations with an unknown outcome
	index   uint64                        // highest log index seen
	seen    map[placement.Identity]uint64 // latest epoch seen for each identity
}

// DrawOperation picks a client's next operation at random: Lookup, Place, Remove or Move.
func DrawOperation(r *rand.Rand) history.F {
	switch n := r.IntN(100); {
	case n < 45:
		return history.Lookup
	case n < 78:
		return history.Place
	case n < 92:
		return history.Remove
	}
	return history.Move
}

// currentName returns the client name under which the next operation is recorded.
func (c *Caller) currentName() string {
	if c.unknown == 0 {
		return c.Name
	}
	return fmt.Sprintf("%s-%d", c.Name, c.unknown)
}

// invoke records the start of an operation.
func (c *Caller) invoke(x history.Call) (op uint64) {
	x.Client, x.Server = c.currentName(), c.Server
	return c.Journal.Invoke(x)
}

// recordOK records a successful result, and tracks its log index and epoch.
func (c *Caller) recordOK(id placement.Identity, a history.Answer, read *apiv1.Read) {
	if read != nil {
		c.index = max(c.index, read.Index)
		a.Read = readOf(read)
	}
	if a.Phase == history.Settled {
		if c.seen == nil {
			c.seen = map[placement.Identity]uint64{}
		}
		c.seen[id] = a.Epoch
	}
	c.Journal.Record(history.Event{OK: &a})
}

// recordError records a failed change. If open is true, an earlier attempt may have been applied,
// so the outcome is unknown regardless of err.
func (c *Caller) recordError(op uint64, err error, open bool) {
	a, unknown := classifyError(op, err)
	if unknown || open {
		c.unknown++
		c.Journal.Record(history.Event{Unknown: &a})
		return
	}
	c.Journal.Record(history.Event{Fail: &a})
}

func readOf(r *apiv1.Read) *history.Proof {
	return &history.Proof{
		Server: r.ServedBy, Role: strings.ToLower(r.Role.String()), Level: strings.ToLower(r.Level.String()),
		Term: r.Term, Index: r.Index,
	}
}

// settled returns a result that names p's owner.
func settled(op uint64, p *apiv1.Placement) history.Answer {
	return history.Answer{Op: op, Phase: history.Settled, Member: p.GetMember(), Incarnation: p.GetIncarnation(), Epoch: p.GetEpoch()}
}

// Lookup looks up the owner of id. One call in four uses the leader level, the others the leased
// level. An identity without an owner is not an error.
func (c *Caller) Lookup(ctx context.Context, id placement.Identity) error {
	if c.Random.IntN(4) == 0 {
		return c.lookup(ctx, id, apiv1.Level_LEADER, history.Call{Level: history.Leader})
	}
	return c.LookupLeased(ctx, id)
}

// LookupLeased is like Lookup but always uses the leased level.
func (c *Caller) LookupLeased(ctx context.Context, id placement.Identity) error {
	return c.lookup(ctx, id, apiv1.Level_LEASED, history.Call{Level: history.Leased})
}

// LookupPipelined looks up id at the leased or the leader level with the call Lookup, which the client
// sends through its pipeline.
func (c *Caller) LookupPipelined(ctx context.Context, id placement.Identity, level apiv1.Level_Name) error {
	return c.recordLookup(ctx, id, level, history.Call{Level: strings.ToLower(level.String())}, true)
}

// LookupFinal is a lookup for the final reads, after all faults have healed. It records the log
// index even if the identity is absent.
func (c *Caller) LookupFinal(ctx context.Context, id placement.Identity) error {
	return c.lookup(ctx, id, apiv1.Level_LEASED, history.Call{Level: history.Leased, Final: true})
}

// lookup looks up id at the given level. Most calls use a batch of one, because a batch response
// carries the log index even if the identity has no owner.
func (c *Caller) lookup(ctx context.Context, id placement.Identity, level apiv1.Level_Name, x history.Call) error {
	single := !x.Final && c.Random.IntN(4) == 0
	return c.recordLookup(ctx, id, level, x, single)
}

// recordLookup calls sendLookup, and records the operation based on x.
func (c *Caller) recordLookup(ctx context.Context, id placement.Identity, level apiv1.Level_Name, x history.Call, single bool) error {
	if c.Stale {
		level = apiv1.Level_STALE
	}
	x.F, x.Identity = history.Lookup, id.String()
	op := c.invoke(x)
	answer, read, err := c.sendLookup(ctx, op, id, level, single)
	if err != nil {
		a, _ := classifyError(op, err) // a lookup changes nothing
		c.Journal.Record(history.Event{Fail: &a})
		return err
	}
	c.recordOK(id, answer, read)
	return nil
}

// sendLookup calls Lookup if single is true, and otherwise BatchLookup with one identity.
func (c *Caller) sendLookup(
	ctx context.Context, op uint64, id placement.Identity, level apiv1.Level_Name, single bool,
) (history.Answer, *apiv1.Read, error) {
	if !single {
		resp, err := c.API.BatchLookup(ctx, &apiv1.BatchLookupRequest{
			Identities: []*apiv1.Identity{{Kind: id.Kind, Key: id.Key}},
			Level:      level,
		})
		if err != nil {
			return history.Answer{}, nil, err
		}
		a, err := resultOf(op, resp.Results)
		return a, resp.Read, err
	}
	resp, err := c.API.Lookup(ctx, &apiv1.LookupRequest{Kind: id.Kind, Key: id.Key, Level: level})
	if errors.Is(err, lookupclient.ErrNotPlaced) {
		return history.Answer{Op: op, Phase: history.Absent}, nil, nil
	}
	return settled(op, resp.GetPlacement()), resp.GetRead(), err
}

// resultOf converts the results of a batch of one.
func resultOf(op uint64, results []*apiv1.LookupResult) (history.Answer, error) {
	if len(results) != 1 {
		return history.Answer{}, fmt.Errorf("batch lookup of one identity returned %d results", len(results))
	}
	switch r := results[0]; {
	case r.Error == nil:
		return settled(op, r.Placement), nil
	case r.Error.Reason == string(apiv1.ReasonNotPlaced):
		return history.Answer{Op: op, Phase: history.Absent}, nil
	case r.Error.Reason == string(apiv1.ReasonUnsettled):
		return history.Answer{Op: op, Phase: history.Unsettled}, nil
	default:
		return history.Answer{}, fmt.Errorf("%s %s", r.Error.Reason, r.Error.Message)
	}
}

// newRequest returns the retry fields for a new change, with a fresh request ID.
func (c *Caller) newRequest() *apiv1.Retry {
	if c.Requests != nil {
		return c.Requests.NewRequest(c.index)
	}
	return &apiv1.Retry{RequestId: ulid.Make().String(), KnownIndex: c.index}
}

// retryUntilKnown retries a change until an attempt has a definite outcome or ctx is done. open
// reports whether an attempt may have been applied, even if the last one was rejected.
func (c *Caller) retryUntilKnown(ctx context.Context, retry *apiv1.Retry, try func(context.Context) error) (open bool, err error) {
	shortTimeout := !c.Patient && c.Random.IntN(3) == 0
	for {
		one, cancel := ctx, context.CancelFunc(func() {})
		if shortTimeout {
			one, cancel = context.WithTimeout(ctx, 10*time.Millisecond+c.randomDuration(400*time.Millisecond))
		}
		err = try(one)
		cancel()
		if err == nil {
			return false, nil
		}
		if _, unknown := classifyError(0, err); !unknown {
			return open, err
		}
		open = true
		if !ctxtime.Wait(ctx, c.randomDuration([]time.Duration{100 * time.Millisecond, 3 * time.Second}[c.Random.IntN(2)])) {
			return open, err
		}
		retry.Again = true
	}
}

// randomDuration returns a random duration in [0, d).
func (c *Caller) randomDuration(d time.Duration) time.Duration {
	return time.Duration(c.Random.Int64N(int64(d)))
}

// Place places id and returns its owner, or "" on error.
func (c *Caller) Place(ctx context.Context, id placement.Identity) (owner string, err error) {
	return c.PlaceOn(ctx, id, 0)
}

// PlaceOn is like Place. Unless on is zero, only that incarnation may become the owner.
func (c *Caller) PlaceOn(ctx context.Context, id placement.Identity, on placement.Incarnation) (owner string, err error) {
	retry := c.newRequest()
	op := c.invoke(history.Call{F: history.Place, Identity: id.String(), Request: retry.RequestId})
	var resp *apiv1.PlaceResponse
	open, err := c.retryUntilKnown(ctx, retry, func(ctx context.Context) (err error) {
		resp, err = c.API.Place(ctx, &apiv1.PlaceRequest{Kind: id.Kind, Key: id.Key, Retry: retry, On: uint64(on)})
		return err
	})
	if err != nil {
		c.recordError(op, err, open)
		return "", err
	}
	a := settled(op, resp.Placement)
	a.Created = resp.Created
	c.recordOK(id, a, resp.Read)
	return a.Member, nil
}

// removeWait is how long one Remove or Move call waits for completion.
const removeWait = time.Second

// errInProgress is the error for a change that was accepted but has not completed.
var errInProgress = errors.New("accepted, but still in progress")

// awaitDone requests a change and then polls until it completes or ctx is done. accepted reports
// whether the cluster accepted the request, and open whether it may have.
func (c *Caller) awaitDone(
	ctx context.Context, first *apiv1.Retry, call func(context.Context, *apiv1.Retry) (done bool, err error),
) (accepted, open bool, err error) {
	done := false
	open, err = c.retryUntilKnown(ctx, first, func(ctx context.Context) (err error) {
		done, err = call(ctx, first)
		return err
	})
	accepted = err == nil
	for err == nil && !done {
		if ctx.Err() != nil {
			return accepted, true, errInProgress
		}
		done, err = call(ctx, c.newRequest())
	}
	return accepted, open || accepted, err
}

// Remove removes the placement of id. At random, it names either the latest epoch that the caller
// has seen or no epoch. It records the removed epoch if that is known.
func (c *Caller) Remove(ctx context.Context, id placement.Identity) { c.TryRemove(ctx, id) }

// TryRemove is like Remove, and reports whether the placement is known to have ended.
func (c *Caller) TryRemove(ctx context.Context, id placement.Identity) bool {
	epoch := uint64(0)
	if c.Random.IntN(2) == 0 {
		epoch = c.seen[id]
	}
	first := c.newRequest()
	op := c.invoke(history.Call{F: history.Remove, Identity: id.String(), Request: first.RequestId, Epoch: epoch})
	var read *apiv1.Read
	wanted := epoch
	accepted, open, err := c.awaitDone(ctx, first, func(ctx context.Context, r *apiv1.Retry) (bool, error) {
		resp, err := c.API.Remove(ctx, &apiv1.RemoveRequest{
			Kind: id.Kind, Key: id.Key, Epoch: wanted, Retry: r, Wait: durationpb.New(removeWait),
		})
		epoch, read = cmp.Or(resp.GetPlacement().GetEpoch(), epoch), resp.GetRead()
		if err == nil {
			wanted = cmp.Or(epoch, 1) // never remove a later placement; no placement has epoch 1
		}
		return resp.GetDone(), err
	})
	gone := errors.Is(err, lookupclient.ErrNotPlaced) || errors.Is(err, lookupclient.ErrFenced)
	switch {
	case err == nil:
		c.recordOK(id, history.Answer{Op: op, Phase: history.Absent, Epoch: epoch}, read)
	case gone && accepted: // completed between two calls
		c.recordOK(id, history.Answer{Op: op, Phase: history.Absent, Epoch: epoch}, nil)
	case gone: // nothing was left to remove, which does not show what ended or when
		c.recordOK(id, history.Answer{Op: op, Phase: history.Absent, Reason: string(apiv1.ReasonNotPlaced)}, nil)
	default:
		c.recordError(op, err, open)
	}
	return err == nil || gone
}

// Move moves id to the member named to.
func (c *Caller) Move(ctx context.Context, id placement.Identity, to string) {
	first := c.newRequest()
	op := c.invoke(history.Call{F: history.Move, Identity: id.String(), Request: first.RequestId, To: to})
	var resp *apiv1.MoveResponse
	_, open, err := c.awaitDone(ctx, first, func(ctx context.Context, _ *apiv1.Retry) (_ bool, err error) {
		resp, err = c.API.Move(ctx, &apiv1.MoveRequest{Kind: id.Kind, Key: id.Key, To: to, Retry: first, Wait: durationpb.New(removeWait)})
		first.Again = true // all calls are one request, so a concurrent move is not undone
		return resp.GetDone(), err
	})
	if err != nil {
		c.recordError(op, err, open)
		return
	}
	c.recordOK(id, settled(op, resp.Placement), resp.Read)
}

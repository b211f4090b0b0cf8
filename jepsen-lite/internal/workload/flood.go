package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// FloodKind is the kind of the identities that a [Flood] places. Members host it with [SlowKind].
const FloodKind = "flood"

// SlowKind returns a kind whose activations take d to prepare and then do nothing. It limits how
// fast a member absorbs placements, so that a flood can exceed that rate with little CPU time and a
// small history.
func SlowKind(d time.Duration) lookupclient.Kind {
	return lookupclient.Kind{Activate: func(ctx context.Context, _ *lookupclient.Activation) error {
		ctxtime.Sleep(ctx, d)
		return ctx.Err()
	}}
}

// Flood overloads a healthy cluster with placements of new identities, and checks that the cluster
// sheds them without harm. Its calls are not recorded in the history. The other workloads run
// concurrently, and the checkers verify those.
type Flood struct {
	// Client configures the clients of the flood.
	Client lookupclient.Config
	// Prefix starts the key of every identity. It must differ between the floods of one run.
	Prefix string
	// Singles is the number of callers of Place, and Batchers the number of callers of PlaceAll.
	// Each batch has BatchSize identities.
	Singles, Batchers, BatchSize int
	// Interval is the delay between the calls of one caller. Callers ignore the retry hint.
	Interval time.Duration
	// Duration is the length of the flood. Recovery is how soon afterwards new placements must
	// succeed.
	Duration, Recovery time.Duration

	keys, placed, shed atomic.Int64
}

// floodClients is the number of clients that the callers share. The leader gives each client its
// own share.
const floodClients = 4

// Run runs the flood and waits for the cluster to recover. No other fault may be active. Run
// returns an error if:
//   - the leader or the term changed.
//   - a member lost its lease.
//   - no placement was shed with OVERLOADED, so the flood tested nothing.
//   - no placement succeeded during the flood.
//   - new placements did not succeed within f.Recovery after it.
func (f *Flood) Run(ctx context.Context) (err error) {
	client, err := lookupclient.Open(f.Client)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	before, err := readStability(ctx, client)
	if err != nil {
		return fmt.Errorf("before the overload: %w", err)
	}
	if err := f.flood(ctx); err != nil {
		return err
	}
	recoveryErr := f.awaitRecovery(ctx, client)
	after, err := readStability(ctx, client)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return errors.Join(recoveryErr, fmt.Errorf("after the overload: %w", err))
	}
	return errors.Join(before.compare(after), f.checkCounts(), recoveryErr)
}

// String summarizes the placements of the flood so far.
func (f *Flood) String() string {
	return fmt.Sprintf("%d identities placed, %d shed", f.placed.Load(), f.shed.Load())
}

// flood runs the callers for f.Duration.
func (f *Flood) flood(ctx context.Context) (err error) {
	config := f.Client
	config.Attempts = 1 // return OVERLOADED instead of backing off
	var clients [floodClients]*lookupclient.Client
	for i := range clients {
		if clients[i], err = lookupclient.Open(config); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, clients[i].Close()) }()
	}
	// Cancel instead of setting a deadline. A server also returns OVERLOADED for a call whose
	// deadline is too close, and that must not count as shedding.
	floodCtx, cancel := context.WithCancel(ctx)
	defer time.AfterFunc(f.Duration, cancel).Stop()
	defer cancel()
	var wg sync.WaitGroup
	// The callers start one by one during the first half of the flood. If they started together,
	// all could be admitted before the members' queues fill, and then wait until the queues drain.
	startCallers := func(n int, call func(*lookupclient.Client)) {
		for i := range n {
			wg.Go(func() {
				ctxtime.Sleep(floodCtx, f.Duration/2*time.Duration(i)/time.Duration(n))
				for ; floodCtx.Err() == nil; ctxtime.Sleep(floodCtx, f.Interval) {
					call(clients[i%floodClients])
				}
			})
		}
	}
	startCallers(f.Singles, func(client *lookupclient.Client) {
		_, _, err := client.Place(floodCtx, f.newIdentities(1)[0])
		f.count(1, err)
	})
	startCallers(f.Batchers, func(client *lookupclient.Client) {
		results, err := client.PlaceAll(floodCtx, f.newIdentities(f.BatchSize))
		for _, r := range results {
			f.count(1, r.Err)
		}
		f.count(f.BatchSize-len(results), err)
	})
	wg.Wait()
	return ctx.Err()
}

// newIdentities returns n identities that have never been requested.
func (f *Flood) newIdentities(n int) []placement.Identity {
	ids := make([]placement.Identity, n)
	for i := range ids {
		ids[i] = placement.Identity{Kind: FloodKind, Key: fmt.Sprint(f.Prefix, "-", f.keys.Add(1))}
	}
	return ids
}

// count records the outcome of n placements. Other errors, such as timeouts, are expected under
// overload and are not counted.
func (f *Flood) count(n int, err error) {
	switch {
	case err == nil:
		f.placed.Add(int64(n))
	case errors.Is(err, lookupclient.ErrOverloaded):
		f.shed.Add(int64(n))
	}
}

func (f *Flood) checkCounts() error {
	switch {
	case f.shed.Load() == 0:
		return fmt.Errorf("no placement was shed with OVERLOADED: %v", f)
	case f.placed.Load() == 0:
		return fmt.Errorf("no placement succeeded during the overload: %v", f)
	}
	return nil
}

// recoveryBatch is the number of identities that must be placed after the flood. It is large enough
// to reach every member with high probability.
const recoveryBatch = 16

// awaitRecovery places new identities with Place and PlaceAll concurrently, using the client's
// normal retries, and returns an error unless all succeed within f.Recovery.
func (f *Flood) awaitRecovery(ctx context.Context, client *lookupclient.Client) error {
	ctx, cancel := context.WithTimeout(ctx, f.Recovery)
	defer cancel()
	single := make(chan error, 1)
	go func() {
		_, _, err := client.Place(ctx, f.newIdentities(1)[0])
		single <- err
	}()
	results, err := client.PlaceAll(ctx, f.newIdentities(recoveryBatch))
	if i := slices.IndexFunc(results, func(r lookupclient.Result) bool { return r.Err != nil }); i >= 0 {
		err = results[i].Err
	}
	if err = errors.Join(err, <-single); err != nil {
		return fmt.Errorf("placements did not succeed within %v after the overload: %w", f.Recovery, err)
	}
	return nil
}

// stability is the part of a cluster's state that overload must not change.
type stability struct {
	leader  string
	term    uint64
	members []*apiv1.Member // live members only
}

func readStability(ctx context.Context, client *lookupclient.Client) (stability, error) {
	status, err := apiv1.NewClusterClient(client.Conn()).Status(ctx, &apiv1.StatusRequest{})
	if err != nil {
		return stability{}, fmt.Errorf("get the cluster's status: %w", err)
	}
	list, err := apiv1.NewMembersClient(client.Conn()).ListMembers(ctx, &apiv1.ListMembersRequest{})
	if err != nil {
		return stability{}, fmt.Errorf("list the members: %w", err)
	}
	live := slices.DeleteFunc(list.Members, func(m *apiv1.Member) bool { return m.State != apiv1.Member_LIVE })
	return stability{leader: status.Leader, term: status.Term, members: live}, nil
}

// compare returns an error if the leader changed or a member lost its lease between s and after. A
// member that has lost its lease can rejoin only as a new incarnation.
func (s stability) compare(after stability) error {
	var errs []error
	if after.leader != s.leader || after.term != s.term {
		errs = append(errs, fmt.Errorf("the leader changed during the overload, from %s in term %d to %s in term %d",
			s.leader, s.term, after.leader, after.term))
	}
	for _, m := range s.members {
		if !slices.ContainsFunc(after.members, func(x *apiv1.Member) bool { return x.Incarnation == m.Incarnation }) {
			errs = append(errs, fmt.Errorf("member %s lost its lease during the overload", m.Name))
		}
	}
	return errors.Join(errs...)
}

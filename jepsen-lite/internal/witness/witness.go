// Package witness has the callers that put a guarantee at risk during one fault. There is one on the
// host of each server, so they work on both sides of any partition. They change placements through
// every server, and then look them up on every other. Calls start at a fixed rate, so a call that
// blocks does not stop the load.
package witness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/risk"
	"github.com/berth/berth/jepsen-lite/internal/workload"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

const (
	// callTimeout limits a call. It is well below a lease, so that a call which went to a lost leader
	// is repeated while that leader's leases still last.
	callTimeout = 700 * time.Millisecond
	// retryDelay is the time between two attempts of a change.
	retryDelay = 50 * time.Millisecond
	// isolationInterval and overlapInterval are the times between two rounds of calls. Two leaders
	// overlap for only a few hundred milliseconds.
	isolationInterval = 200 * time.Millisecond
	overlapInterval   = 50 * time.Millisecond
)

// Server is a server, and a client that reaches only that server, from its own host.
type Server struct {
	Name string
	API  apiv1.PlacementsClient
}

// Group is the witnesses of one fault. Call Prepare before the fault, a Watch method during it, and
// CleanUp after it.
type Group struct {
	// Fault is the number of the fault. It makes the names of callers and identities unique.
	Fault   uint64
	Servers []Server
	Members []string
	Kind    string // of the identities
	Journal workload.Journal

	prepared []placement.Identity
	serial   atomic.Uint64
	placed   sync.Map // the identities that may have an owner
}

// Prepare places an identity on each member, and reads them from every server, which therefore gets a
// read lease. The history shows if that fails.
func (g *Group) Prepare(ctx context.Context) {
	var calls sync.WaitGroup
	for _, member := range g.Members {
		id := g.newIdentity()
		g.prepared = append(g.prepared, id)
		calls.Go(func() {
			c := g.newCaller(g.Servers[0])
			if owner, _ := c.Place(ctx, id); owner != member {
				c.Move(ctx, id, member)
			}
			for _, s := range g.Servers {
				_ = g.newCaller(s).LookupLeased(ctx, id)
			}
			// A client opens its pipeline only after it has had a response, and sends unary calls until then.
			g.lookUp(ctx, g.Servers, id)
		})
	}
	calls.Wait()
}

// WatchIsolation works until ctx is done. On the majority's side, it replaces the prepared placements
// and requests the identities of isolated members. It keeps asking the isolated servers for the old
// placements, and all servers for new ones.
func (g *Group) WatchIsolation(ctx context.Context, targets []string) {
	var calls sync.WaitGroup
	defer calls.Wait()
	isolated, majority := g.split(targets)
	if len(majority) == 0 {
		return
	}
	for i, id := range g.prepared {
		calls.Go(func() { g.replace(ctx, majority[i%len(majority)], id, isolated) })
	}
	for _, member := range g.Members {
		if slices.Contains(targets, member) {
			calls.Go(func() { g.takeOver(ctx, majority[0], member) })
		}
	}
	for n := 0; ctxtime.Wait(ctx, isolationInterval); n++ {
		calls.Go(func() { g.lookUp(ctx, isolated, g.prepared[n%len(g.prepared)]) })
		calls.Go(func() { g.placeAndLookUp(ctx, g.Servers[n%len(g.Servers)], g.Servers) })
	}
}

// WatchOverlap places new identities through the followers until ctx is done, and looks each up on
// the old leader. A removal would not do, because a new leader completes none for a whole lease.
func (g *Group) WatchOverlap(ctx context.Context, targets []string) {
	var calls sync.WaitGroup
	defer calls.Wait()
	leader, followers := g.split(targets)
	for n := 0; len(followers) > 0 && ctxtime.Wait(ctx, overlapInterval); n++ {
		calls.Go(func() { g.placeAndLookUp(ctx, followers[n%len(followers)], leader) })
	}
}

// CleanUp removes the group's placements, because each costs its owner CPU time.
func (g *Group) CleanUp(ctx context.Context) {
	var calls sync.WaitGroup
	for id := range g.placed.Range {
		calls.Go(func() { g.remove(ctx, g.Servers[0], id.(placement.Identity)) })
	}
	calls.Wait()
}

// split returns the servers that are targets, and the others.
func (g *Group) split(targets []string) (hit, others []Server) {
	for _, s := range g.Servers {
		if slices.Contains(targets, s.Name) {
			hit = append(hit, s)
		} else {
			others = append(others, s)
		}
	}
	return hit, others
}

// replace removes a placement, asks the readers for it at the first moment at which they must not serve
// it, and places the identity again.
func (g *Group) replace(ctx context.Context, s Server, id placement.Identity, readers []Server) {
	for !g.remove(ctx, s, id) {
		if !ctxtime.Wait(ctx, retryDelay) {
			return
		}
	}
	g.lookUp(ctx, readers, id)
	g.place(ctx, s, id)
}

// takeOver requests a member's pinned identity until another member owns it.
func (g *Group) takeOver(ctx context.Context, s Server, member string) {
	id := placement.Identity{Kind: g.Kind, Key: risk.PinnedPrefix + member}
	for ctxtime.Wait(ctx, retryDelay) {
		if owner := g.place(ctx, s, id); owner != "" && owner != member {
			return
		}
	}
}

// placeAndLookUp places a new identity, asks the readers for it, and removes it.
func (g *Group) placeAndLookUp(ctx context.Context, s Server, readers []Server) {
	id := g.newIdentity()
	if g.place(ctx, s, id) == "" {
		return
	}
	g.lookUp(ctx, readers, id)

	// A placement can end at any time, so "not placed" is provably stale only if a later lookup finds it.
	again, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	defer cancel()
	_ = g.newCaller(s).LookupLeased(again, id)

	if ctx.Err() == nil && g.remove(ctx, s, id) {
		g.placed.Delete(id)
	}
}

// lookUp sends each form of a lookup to each server, all at the same time.
func (g *Group) lookUp(ctx context.Context, servers []Server, id placement.Identity) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for _, s := range servers {
		calls.Go(func() { _ = g.newCaller(s).Lookup(ctx, id) })
		calls.Go(func() { _ = g.newCaller(s).LookupPipelined(ctx, id, apiv1.Level_LEASED) })
		calls.Go(func() { _ = g.newCaller(s).LookupPipelined(ctx, id, apiv1.Level_LEADER) })
	}
	calls.Wait()
}

// place returns the identity's owner, or "" if the call fails.
func (g *Group) place(ctx context.Context, s Server, id placement.Identity) (owner string) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	owner, _ = g.newCaller(s).Place(ctx, id) // the history records the error
	return owner
}

func (g *Group) remove(ctx context.Context, s Server, id placement.Identity) bool {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return g.newCaller(s).TryRemove(ctx, id)
}

func (g *Group) newIdentity() placement.Identity {
	id := placement.Identity{Kind: g.Kind, Key: g.name(g.serial.Add(1))}
	g.placed.Store(id, true)
	return id
}

// newCaller returns a caller with a new name, because a client of a history makes one call at a time.
func (g *Group) newCaller(s Server) *workload.Caller {
	n := g.serial.Add(1)
	return &workload.Caller{
		Name: g.name(n), Server: s.Name, API: s.API, Journal: g.Journal,
		Random: rand.New(rand.NewPCG(g.Fault, n)), Patient: true,
	}
}

func (g *Group) name(serial uint64) string {
	return fmt.Sprintf("%s%d.%d", risk.WitnessPrefix, g.Fault, serial)
}

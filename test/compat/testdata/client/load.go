package main

import (
	"bufio"
	"errors"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// load is a client, a member and a lock holder. It places, looks up and removes identities, holds
// one lock for its whole life, and competes with the other processes for a second one.
type load struct {
	name    string
	client  *lookupclient.Client
	member  *lookupclient.Member
	session *lookupclient.Session
	held    *lookupclient.Lock

	// Each worker writes its own field, and verify reads them while the workers are stopped.
	placed  map[placement.Identity]lookupclient.Placement
	removed []placement.Identity
	token   uint64
}

// pause is the time between a worker's operations. The workers of all checks share the machine.
const pause = 50 * time.Millisecond

// runLoad obeys lines on standard input. "run" starts the workers. "verify" waits until each
// worker has made progress and both leases were renewed, stops the workers, and verifies the state.
func runLoad(c *lookupclient.Client, name string) {
	l := &load{name: name, client: c, placed: map[placement.Identity]lookupclient.Placement{}}
	l.member = join(c, name, map[string]lookupclient.Kind{"cart": {}})
	l.session = must(c.OpenSession(ctx, lookupclient.SessionConfig{Holder: name, TTL: 10 * time.Second}))
	l.held = must(l.session.Acquire(ctx, name, lookupclient.LockOptions{}))
	emit("ready")
	work := []func(n int64){l.place, l.remove, l.lock}
	counts := make([]atomic.Int64, len(work))
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var workers sync.WaitGroup
		var stop atomic.Bool
		for i, do := range work {
			workers.Go(func() {
				for ; !stop.Load(); time.Sleep(pause) {
					do(counts[i].Load())
					counts[i].Add(1)
				}
			})
		}
		if !input.Scan() {
			return
		}
		var targets []int64
		for i := range counts {
			targets = append(targets, counts[i].Load()+3)
		}
		l.awaitRenewals()
		for i, target := range targets {
			await(fmt.Sprint("progress of worker ", i), func() bool { return counts[i].Load() >= target })
		}
		stop.Store(true)
		workers.Wait()
		l.verify()
		emit(fmt.Sprintf("%s: %d placed, %d removed, %d lock grants",
			name, len(l.placed), len(l.removed), counts[2].Load()))
	}
}

func (l *load) place(n int64) {
	id := placement.Identity{Kind: "cart", Key: fmt.Sprint(l.name, "-kept-", n)}
	p, _, err := l.client.Place(ctx, id)
	check(err)
	l.placed[id] = p
	found, err := l.client.Lookup(ctx, id)
	l.compare(id, found, err)
}

func (l *load) remove(n int64) {
	id := placement.Identity{Kind: "cart", Key: fmt.Sprint(l.name, "-removed-", n)}
	p, _, err := l.client.Place(ctx, id)
	check(err)
	check(l.client.Remove(ctx, id, p.Epoch, nil))
	l.removed = append(l.removed, id)
}

func (l *load) lock(int64) {
	lock := must(l.session.Acquire(ctx, "contended", lookupclient.LockOptions{}))
	if uint64(lock.Token) <= l.token {
		log.Fatalf("lock token %d follows %d", lock.Token, l.token)
	}
	l.token = uint64(lock.Token)
	check(lock.Release(ctx))
}

// awaitRenewals returns once the present servers have extended both leases. Without this, a lease
// that can no longer be renewed could outlast the check.
func (l *load) awaitRenewals() {
	member, session := l.member.State().LeaseLeft, l.session.LeaseLeft()
	var memberRenewed, sessionRenewed bool
	await("lease renewals", func() bool {
		l.checkLeases()
		m, s := l.member.State().LeaseLeft, l.session.LeaseLeft()
		memberRenewed, sessionRenewed = memberRenewed || m > member, sessionRenewed || s > session
		member, session = m, s
		return memberRenewed && sessionRenewed
	})
}

func (l *load) checkLeases() {
	if s := l.member.State(); s.Lost > 0 || s.Incarnation == 0 {
		log.Fatalf("member %s lost its lease: %+v", l.name, s)
	}
	if err := l.held.Check(); err != nil {
		log.Fatalf("%s lost its lock: %v", l.name, err)
	}
}

func (l *load) compare(id placement.Identity, got lookupclient.Placement, err error) {
	if want := l.placed[id]; err != nil || got.Member != want.Member || got.Epoch != want.Epoch {
		log.Fatalf("%v was acknowledged on %s with epoch %d, and is now on %q with epoch %d (error: %v)",
			id, want.Member, want.Epoch, got.Member, got.Epoch, err)
	}
}

func (l *load) verify() {
	ids := slices.Collect(maps.Keys(l.placed))
	for i, r := range must(l.client.LookupAll(ctx, ids)) {
		l.compare(ids[i], r.Placement, r.Err)
	}
	for i, r := range must(l.client.LookupAll(ctx, l.removed)) {
		if !errors.Is(r.Err, lookupclient.ErrNotPlaced) {
			log.Fatalf("%v was removed, and a lookup returns %+v", l.removed[i], r)
		}
	}
	rival := must(l.client.OpenSession(ctx, lookupclient.SessionConfig{Holder: "rival"}))
	if _, err := rival.TryAcquire(ctx, l.name, lookupclient.LockOptions{}); !errors.Is(err, lookupclient.ErrLockHeld) {
		log.Fatalf("%s holds its lock, and another session's attempt returns %v", l.name, err)
	}
	check(rival.Close(ctx))
	l.checkLeases()
}

package sim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// injectFaults runs each fault of the plan at its time, and returns when all have ended.
func (w *world) injectFaults(begin time.Time) {
	var all sync.WaitGroup
	for _, f := range w.Faults {
		all.Go(func() {
			time.Sleep(time.Until(begin.Add(f.At)))
			f = w.resolveHosts(f)
			end := w.journal.fault(f)
			w.inject(f)
			end()
		})
	}
	all.Wait()
}

// resolveHosts returns f with placeholders such as leaderNow replaced by current server names.
func (w *world) resolveHosts(f Fault) Fault {
	f.Hosts = slices.Clone(f.Hosts)
	for i := range f.Hosts {
		f.Hosts[i] = w.resolveHost(f.Hosts[i])
	}
	if side, ok := f.Side[leaderNow]; ok {
		f.Side = maps.Clone(f.Side)
		delete(f.Side, leaderNow)
		f.Side[w.resolveHost(leaderNow)] = side
	}
	return f
}

// inject starts a fault, waits for its duration, and ends it.
func (w *world) inject(f Fault) {
	last := func() { time.Sleep(f.For) }
	var asked sync.WaitGroup
	defer asked.Wait()
	switch {
	case f.Read:
		w.readDuring(f, &asked)
	case f.Kind == Deaf && f.Delay > 0:
		w.placeBeforeDeaf(f, &asked)
	}
	if f.isolatesHost() && f.Delay > 0 {
		w.addDelay(f.Hosts[0], f.Delay)
		time.Sleep(slowFor)
		w.addDelay(f.Hosts[0], -f.Delay)
	}
	switch f.Kind {
	case Partition:
		w.partition(f.Side, true)
		last()
		w.partition(f.Side, false)
	case OneWay:
		w.oneWay(func(server string) (from, to string) { return f.Hosts[0], server }, true)
		last()
		w.oneWay(func(server string) (from, to string) { return f.Hosts[0], server }, false)
	case Deaf:
		w.oneWay(func(server string) (from, to string) { return server, f.Hosts[0] }, true)
		last()
		w.oneWay(func(server string) (from, to string) { return server, f.Hosts[0] }, false)
	case Isolate:
		w.links.isolate(f.Hosts[0], w.allHosts(), true)
		last()
		w.links.isolate(f.Hosts[0], w.allHosts(), false)
	case Strand:
		w.links.isolate(f.Hosts[0], w.everyServer(), true)
		last()
		w.links.isolate(f.Hosts[0], w.everyServer(), false)
	case Kill, KillAll:
		w.restartServers(f, w.kill)
	case Restart:
		w.restart(f)
	case Drain:
		w.drain(f)
	case Hold:
		w.mu.Lock()
		w.held[f.Hosts[0]] = time.Now().Add(f.For)
		w.mu.Unlock()
		last()
	case Reset:
		w.cluster.Network.Break(f.Hosts[0])
	case Slow:
		w.addDelay(f.Hosts[0], f.Delay)
		last()
		w.addDelay(f.Hosts[0], -f.Delay)
	case Lag:
		w.addLag(f.Hosts[0], f.Delay)
		last()
		w.addLag(f.Hosts[0], -f.Delay)
	case SlowDisk:
		for _, host := range f.Hosts {
			w.disks[host].Add(int64(f.Delay))
			defer w.disks[host].Add(-int64(f.Delay))
		}
		last()
	case Transfer:
		if len(f.Hosts) > 0 && f.Hosts[0] == w.leader() {
			return // the target is already the leader
		}
		c := w.caller("operator", "operator", "")
		c.transfer(f.Hosts...)
		_ = c.client.Close()
	case Replace:
		w.replace(f)
	case missedReplace:
		w.missReplacement(f)
	case Crash:
		if w.crash(f.Hosts[0]) { // otherwise another fault has stopped it and will restart it
			last()
			w.revive(f.Hosts[0])
		}
	case Shuffle:
		w.shuffle(f)
	case Gather:
		w.gather(f)
	case Block, BlockIdentity:
		w.block(f)
	case Jump:
		w.jumped[f.Hosts[0]].Add(int64(f.Delay))
	case Overload:
		w.overload(f)
	case Incident:
		w.runIncident()
	case Stall:
		w.endStalls()
	}
}

// gather moves the current pinned identities to one member.
func (w *world) gather(f Fault) {
	c := w.caller("gatherer", "operator", "")
	defer func() { _ = c.client.Close() }()
	for n := range pinned {
		id := identity(min(time.Duration(w.journal.now()), w.Length-1), n)
		ctx, cancel := context.WithTimeout(context.Background(), f.For/pinned)
		if place(ctx, c, id) == nil {
			c.Move(ctx, id, f.Hosts[0])
		}
		cancel()
	}
}

// shuffle moves an identity to and from a member. It makes only five moves, because a move with an
// unknown outcome may take effect at any later time, and the linearizability checker must try every
// possibility.
func (w *world) shuffle(f Fault) {
	c := w.caller("shuffler", "operator", "")
	defer func() { _ = c.client.Close() }()
	there := f.Hosts[0]
	others := slices.DeleteFunc(w.hosts("m", w.Members), func(m string) bool { return m == there })
	away := others[w.drawInt(len(others))]
	id := identity(min(time.Duration(w.journal.now()), w.Length-1), pinned+w.drawInt(identities-pinned))
	for _, to := range []string{there, away, there, away, there} {
		move, cancel := context.WithTimeout(context.Background(), f.For/5)
		c.Move(move, id, to)
		cancel()
	}
}

// readDuring starts two clients that look up unpinned identities at the fault's server until the
// fault ends.
func (w *world) readDuring(f Fault, all *sync.WaitGroup) {
	end := time.Now().Add(f.duration())
	for i := range 2 {
		c := w.caller(fmt.Sprint("close-", f.At.Milliseconds(), "-", i), f.Hosts[0], f.Hosts[0])
		all.Go(func() {
			for time.Now().Before(end) {
				ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
				_ = c.Lookup(ctx, c.unpinned()) // the result is in the history
				cancel()
				time.Sleep(c.drawDuration(50 * time.Millisecond))
			}
			_ = c.client.Close()
		})
	}
}

// placeBeforeDeaf starts clients that place unique identities at the fault's server. The calls
// start just before the server stops receiving messages, and time out just before the fault ends.
func (w *world) placeBeforeDeaf(f Fault, asked *sync.WaitGroup) {
	end := time.Now().Add(f.duration() - 500*time.Millisecond)
	for i := range 6 {
		name := fmt.Sprint("unheard-", f.At.Milliseconds(), "-", i)
		c := w.caller(name, f.Hosts[0], f.Hosts[0])
		at := f.duration() - f.For - time.Duration(w.drawInt(int(4*f.Delay)))
		asked.Go(func() {
			time.Sleep(at)
			ctx, cancel := context.WithDeadline(context.Background(), end)
			defer cancel()
			_, _ = c.Place(ctx, placement.Identity{Kind: kinds[1], Key: name})
			_ = c.client.Close()
		})
	}
}

// everyServer returns all past, current and spare servers, so that a cut also applies to a server
// that is added while it lasts.
func (w *world) everyServer() []string { return w.hosts("s", w.Servers+w.Spares) }

// partition cuts or heals all links between the two sides. A host that side does not list, such as
// an added server, is on side 1.
func (w *world) partition(side map[string]int, cut bool) {
	side = maps.Clone(side)
	for _, h := range w.allHosts() {
		if _, ok := side[h]; !ok {
			side[h] = 1
		}
	}
	for _, a := range w.allHosts() {
		for _, b := range w.allHosts() {
			if side[a] == 0 && side[b] == 1 {
				w.links.cut(a, b, cut)
				w.links.cut(b, a, cut)
			}
		}
	}
}

// oneWay cuts or heals, for each server, the directed link that link returns.
func (w *world) oneWay(link func(server string) (from, to string), cut bool) {
	for _, s := range w.everyServer() {
		if from, to := link(s); from != to {
			w.links.cut(from, to, cut)
		}
	}
}

// restartServers stops servers with end and restarts them after the fault. It skips a server that
// another fault has stopped.
func (w *world) restartServers(f Fault, end func(*raftnodetest.Server) bool) {
	names := f.Hosts
	if f.Kind == KillAll {
		names = w.servers()
	}
	var each sync.WaitGroup
	for _, name := range names {
		each.Go(func() {
			s := w.server(name)
			if end(s) {
				time.Sleep(f.For)
				if !w.isRemoved(name) {
					w.start(s)
				}
			}
		})
	}
	each.Wait()
}

func (w *world) addLag(host string, by time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lag[host] += by
}

func (w *world) addDelay(host string, by time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.slow[host] += by
}

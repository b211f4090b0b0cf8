package raftnode

import (
	"context"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/berth/berth/raftnode/internal/storage"
)

const (
	// crowdedFor is how long more servers than expected are seen before a server refuses. Not zero: some of them may have formed
	// the cluster just now, and say so with their next hello. Less than sightingFresh: who refuses first must still be seen by
	// the others.
	crowdedFor = time.Second
	// aloneAfter is for how many election timeouts a server can be reached before it forms a cluster of its own. If there is a cluster
	// that has its name, it was looked for by then: a leader tries twice in one election timeout, and without a leader somebody
	// stands for election within two.
	aloneAfter = 3
	// missedAfter is for how long the servers of a cluster look for one by its name before there is no other of that name. When all have moved, they look at
	// its old address until it is started at its new one.
	missedAfter = 30 * time.Second
)

// findCluster returns when the server's identity names its cluster. The disk decides when it can; otherwise the servers
// that are found do.
func (n *Node) findCluster() error {
	started := time.Now()
	var crowded time.Time // since when there are more servers than expected
	for said := false; ; said = true {
		if id := n.identity(); id.Cluster != "" {
			return nil
		}
		done, err := n.decide()
		switch {
		case !errors.Is(err, errCrowded):
			crowded = time.Time{}
		case crowded.IsZero():
			crowded = time.Now()
			err = nil
		case time.Since(crowded) < crowdedFor:
			err = nil
		}
		if done || err != nil {
			return err
		}
		if !said || time.Since(started) > 10*time.Second {
			n.sayWaiting()
			started = time.Now()
		}
		select {
		case <-time.After(helloForming):
		case <-n.ctx.Done():
			return context.Cause(n.ctx)
		}
	}
}

// sayWaiting tells the operator what the server waits for.
func (n *Node) sayWaiting() {
	var names []string
	for _, f := range n.seen() {
		names = append(names, f.Server)
	}
	about := []any{"join", n.config.Join}
	if silent := n.neighbours.silence(); len(silent) > 0 {
		about = append(about, "silent", silent)
	}
	if n.config.Expect == 1 {
		n.config.Logger.Info("forms a cluster of its own, unless one looks for this server")
	} else if n.config.Expect > 0 {
		n.config.Logger.Info("waits for the other servers to form a cluster", append(about, "expected", n.config.Expect, "seen", names)...)
	} else {
		n.config.Logger.Info("waits for a cluster to join", about...)
	}
}

// decide forms a cluster, or joins one, when what is seen is enough for it.
func (n *Node) decide() (done bool, err error) {
	list := n.neighbours.current()
	for _, s := range list {
		if s.greeting.Server == n.config.Name {
			return false, refused(fmt.Errorf("%w: another server at %s is called %s too", ErrForming, s.greeting.Address, n.config.Name),
				"give each server its own --name, and an empty --data-dir with it")
		}
	}
	waits := false
	for _, s := range list {
		if s.hello.Cluster == "" {
			continue
		}
		knows := len(s.hello.Servers) > 0
		if s.hello.names(n.config.Name) || s.told && (knows || len(s.hello.Founders) > 0) { // others may look for a server that was at this address before
			return n.join(s, list)
		}
		// Who has just joined does not know its servers yet, and Raft's configuration has no disks: this may be one of them.
		waits = waits || !knows && (len(s.hello.Group) == 0 || slices.Contains(s.hello.Group, n.config.Name))
	}
	switch {
	case n.config.Expect == 1:
		return n.formAlone(waits)
	case waits:
		return false, nil
	}
	return n.form(list)
}

// join makes the server part of a cluster that is there.
func (n *Node) join(s sighting, list []sighting) (bool, error) {
	id := n.identity()
	cluster := s.hello.Cluster
	for _, o := range list {
		if o.hello.Cluster != "" && o.hello.Cluster != cluster {
			if !o.told {
				continue
			}
			return false, refused(fmt.Errorf("%w: %s is of cluster %s, and %s of %s", ErrForming, s.greeting.Server, cluster, o.greeting.Server, o.hello.Cluster),
				"--join must name servers of one cluster")
		}
		if slices.Contains(o.hello.Removed, n.config.Name) {
			return false, n.removed(o.greeting.Server)
		}
		if disk, ok := o.hello.Servers[n.config.Name]; ok && disk != id.Incarnation {
			return false, n.otherDisk(o.greeting.Server)
		}
	}
	id.Founders, id.Joining = s.hello.Founders, true
	for _, f := range id.Founders {
		if f.Server != n.config.Name {
			continue
		}
		if f.Incarnation != id.Incarnation {
			return false, n.otherDisk(s.greeting.Server)
		}
		// The others formed the cluster with us, by what we told them, before we saw that we could.
		id.Joining = false
	}
	id.Cluster = cluster
	n.config.Logger.Info("joins cluster", "cluster", cluster, "by", s.greeting.Server)
	return true, n.save(id)
}

// errCrowded: there are more servers than expected.
var errCrowded = fmt.Errorf("%w: too many servers", ErrForming)

// form forms a new cluster when all expected servers see the same ones. It fails with errCrowded when there are too many.
func (n *Node) form(list []sighting) (bool, error) {
	if n.config.Expect == 0 {
		return false, nil
	}
	seen := n.seen()
	if len(seen) > n.config.Expect {
		var names []string
		for _, f := range seen {
			names = append(names, f.Server)
		}
		return false, refused(fmt.Errorf("%w: %d with empty disks are there (%s), and %d are expected", errCrowded, len(seen), strings.Join(names, ", "), n.config.Expect),
			"set --expect to the number of servers that form the cluster, the same on all; servers that come later join it by themselves")
	}
	if len(seen) < n.config.Expect {
		return false, nil
	}
	if n.mayBeWanted() {
		return false, nil
	}
	for _, s := range list {
		if s.hello.forms() && !sameServers(s.hello.Sees, seen) {
			return false, nil
		}
	}
	return n.formOf(seen)
}

// mayBeWanted says whether the servers of a cluster may be looking for this one by its name, or do. With their next hello it is known whether this is one
// of its founders, or had another disk: all who form a cluster may have lost their disks together, and those who joined it later go on.
func (n *Node) mayBeWanted() bool {
	return n.wanted.lately() || time.Since(n.reachable) < aloneAfter*n.config.timing().Election
}

// wanted is who looks for this server by its name, of the servers of a cluster that it is not part of.
type wanted struct {
	mu    sync.Mutex
	by    string    // who did last
	at    time.Time // when that was
	since time.Time // and since when, without a pause
}

// note notes that a server of another cluster looks for this one.
func (w *wanted) note(by string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if now.Sub(w.at) >= 2*helloFormed {
		w.since = now
	}
	w.by, w.at = by, now
}

// last is who did last; empty when nobody ever did.
func (w *wanted) last() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.by
}

// lately says whether somebody does.
func (w *wanted) lately() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Since(w.at) < 2*helloFormed
}

// longBy says whether a server goes on looking for this one, and so has found no other.
func (w *wanted) longBy(server string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.by == server && time.Since(w.at) < 2*helloFormed && time.Since(w.since) >= missedAfter
}

// formAlone forms a cluster of this server alone, whoever waits to join it. Before, it gives the servers of a cluster that it
// may have been part of the time to say so: with an empty disk it would be a second cluster, at an address that is known. waits says that somebody is there who
// may still do so.
func (n *Node) formAlone(waits bool) (bool, error) {
	if by := n.wanted.last(); by != "" {
		return false, n.otherDisk(by)
	}
	if waits || time.Since(n.reachable) < aloneAfter*n.config.timing().Election {
		return false, nil
	}
	n.begun.Store(true)
	return n.formOf([]storage.Founder{{Server: n.config.Name, Incarnation: n.identity().Incarnation, Address: n.raftAddress}})
}

func (n *Node) formOf(seen []storage.Founder) (bool, error) {
	id := n.identity()
	id.Cluster, id.Founders = clusterID(seen), seen
	n.config.Logger.Info("forms cluster", "cluster", id.Cluster, "servers", len(seen))
	return true, n.save(id)
}

func (n *Node) save(id storage.Identity) error {
	if err := n.saveIdentity(id); err != nil {
		return n.dirError(err)
	}
	return nil
}

// sameServers says whether two lists name the same servers with the same disks. Where they are may differ: a server may
// be known by several addresses.
func sameServers(a, b []storage.Founder) bool {
	return slices.EqualFunc(a, b, func(x, y storage.Founder) bool { return x.Server == y.Server && x.Incarnation == y.Incarnation })
}

// clusterID is the same on all servers that form a cluster, and no other cluster's: it is made from their disks.
func clusterID(founders []storage.Founder) string {
	h := sha256.New()
	for _, f := range founders {
		fmt.Fprintf(h, "%s\x00%s\x00", f.Server, f.Incarnation)
	}
	return strings.ToLower(base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(h.Sum(nil)))[:20]
}

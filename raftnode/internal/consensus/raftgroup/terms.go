package raftgroup

import (
	"context"
	"sync/atomic"

	"github.com/berth/berth/snapshot"
)

// termFeed announces each term in which a leader has committed a command. It waits for views on
// behalf of all its readers, because each waiter is checked whenever a view is published.
type termFeed struct{ latest atomic.Pointer[termNotice] }

type termNotice struct {
	term     uint64
	outdated chan struct{}
}

func newTermFeed() *termFeed {
	f := &termFeed{}
	f.latest.Store(&termNotice{outdated: make(chan struct{})})
	return f
}

// run follows g's published views until it is closed.
func (f *termFeed) run(ctx context.Context, g *Group) {
	for {
		previous := f.latest.Load()
		v, err := g.Await(ctx, func(v *snapshot.View) bool { return v.Term > previous.term })
		if err != nil {
			return
		}
		f.latest.Store(&termNotice{v.Term, make(chan struct{})})
		close(previous.outdated)
	}
}

// CommittedTerm returns the term of the newest published command, and a channel that is closed when
// there is a later one. The leaders of all earlier terms can no longer commit.
func (g *Group) CommittedTerm() (term uint64, outdated <-chan struct{}) {
	n := g.terms.latest.Load()
	return n.term, n.outdated
}

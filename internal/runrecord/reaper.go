package runrecord

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/placement"
)

const (
	scanInterval = 50 * time.Millisecond
	// retryInterval is the wait after a rejected declaration. An upgrade or a new certificate may
	// let a later one succeed.
	retryInterval = time.Minute
	// declarationsMax is the maximum number of declarations in flight.
	declarationsMax = 64
)

// Reaper ends the incarnations of the dead records in a directory.
type Reaper struct {
	Dir *Dir
	// Declare returns nil when an incarnation has ended.
	Declare func(ctx context.Context, cluster string, name placement.MemberID, inc placement.Incarnation) error

	slots       chan struct{}
	unsupported sync.Once
}

// Run reaps until ctx is done. Call it once.
func (p *Reaper) Run(ctx context.Context) {
	p.slots = make(chan struct{}, declarationsMax)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	var known map[string]bool // the paths of the previous scan, which have their tasks
	for ctxtime.Wait(ctx, scanInterval) {
		current := map[string]bool{}
		for _, r := range p.Dir.scan() {
			current[r.path] = true
			if !known[r.path] && !r.Agent { // T4
				tasks.Go(func() { p.reap(ctx, r) })
			}
		}
		known = current
	}
}

// reap declares r until that succeeds, or its file is gone.
func (p *Reaper) reap(ctx context.Context, r deadRecord) {
	for first := true; ; first = false {
		p.slots <- struct{}{}
		err := p.Declare(ctx, r.Cluster, r.Name, r.Incarnation)
		<-p.slots
		if err == nil {
			p.Dir.log.Info("member's process has exited, and its identities are free", "member", r.Name, "incarnation", r.Incarnation)
			_ = os.Remove(r.path) // its successor may have been faster
			return
		}
		if first && ctx.Err() == nil {
			p.warn(r, err)
		}
		if !ctxtime.Wait(ctx, retryInterval) {
			return
		}
		if _, err := os.Lstat(r.path); errors.Is(err, fs.ErrNotExist) {
			return
		}
	}
}

func (p *Reaper) warn(r deadRecord, err error) {
	if !errors.Is(err, errors.ErrUnsupported) {
		p.Dir.warnIgnored(r.path, err)
		return
	}
	p.unsupported.Do(func() {
		p.Dir.log.Warn("identities wait for the lease until the servers are upgraded", "error", err)
	})
}

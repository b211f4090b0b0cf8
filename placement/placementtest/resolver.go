package placementtest

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/placement"
)

// Resolver is a reference [placement.Activator] built on a Locker and a Storage. It shows how a
// framework that manages its own members uses the store to record which member runs what. A new
// activation stays hidden until it is stored, and is stopped if Store fails. The Epoch of a result
// is the number in its reference.
type Resolver struct {
	locker  placement.Locker
	storage placement.Storage
	hosts   *Hosts

	mu      sync.Mutex
	flights map[placement.Identity]*resolution
}

// resolution is one resolution, shared by all concurrent callers for an identity. It is canceled
// when the last caller abandons it.
type resolution struct {
	waiting int // guarded by Resolver.mu
	cancel  context.CancelFunc
	done    chan struct{}
	a       placement.Activated
	err     error
}

const (
	// resolveTries is the maximum number of attempts per resolution. Calls may fail, and
	// activations may stop concurrently.
	resolveTries   = 20
	resolveBackoff = 5 * time.Millisecond
)

// NewResolver returns a resolver for one process.
func NewResolver(locker placement.Locker, storage placement.Storage, hosts *Hosts) placement.Activator {
	return &Resolver{locker: locker, storage: storage, hosts: hosts, flights: map[placement.Identity]*resolution{}}
}

// Ensure implements [placement.Activator].
func (r *Resolver) Ensure(ctx context.Context, id placement.Identity) (placement.Activated, error) {
	if err := checkCall(ctx, id); err != nil {
		return placement.Activated{}, err
	}
	r.mu.Lock()
	f := r.flights[id]
	if f == nil {
		f = &resolution{done: make(chan struct{})}
		r.flights[id] = f
		var all context.Context
		all, f.cancel = context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
		go r.resolve(all, id, f) // exits after its last attempt, or when all is done
	}
	f.waiting++
	r.mu.Unlock()
	select {
	case <-f.done:
		return f.a, f.err
	case <-ctx.Done():
		r.abandon(id, f)
		return placement.Activated{}, context.Cause(ctx)
	}
}

// abandon removes one waiter. The last waiter cancels the resolution and waits for it to finish.
func (r *Resolver) abandon(id placement.Identity, f *resolution) {
	r.mu.Lock()
	f.waiting--
	last := f.waiting == 0
	if last && r.flights[id] == f {
		delete(r.flights, id)
	}
	r.mu.Unlock()
	if last {
		f.cancel()
		<-f.done
	}
}

func (r *Resolver) resolve(ctx context.Context, id placement.Identity, f *resolution) {
	defer close(f.done)
	defer f.cancel()
	for try := range resolveTries {
		f.a, f.err = r.try(ctx, id)
		if f.err == nil || errors.Is(f.err, placement.ErrNoHost) || !ctxtime.Wait(ctx, time.Duration(try+1)*resolveBackoff) {
			break
		}
	}
	r.mu.Lock()
	if r.flights[id] == f {
		delete(r.flights, id)
	}
	r.mu.Unlock()
}

// try finds the existing activation or creates one.
func (r *Resolver) try(ctx context.Context, id placement.Identity) (placement.Activated, error) {
	if a, ok, err := r.find(ctx, id); err != nil || ok {
		return a, err
	}
	l, err := r.locker.TryAcquire(ctx, id)
	if errors.Is(err, placement.ErrNotGranted) {
		if _, _, err := r.storage.Wait(ctx, id); err != nil {
			return placement.Activated{}, err
		}
		a, ok, err := r.find(ctx, id)
		if err == nil && !ok {
			err = fmt.Errorf("%v is being activated by another caller", id)
		}
		return a, err
	}
	if err != nil {
		return placement.Activated{}, err
	}
	return r.activate(ctx, l)
}

// find returns the stored activation if its member confirms that it is running. Otherwise it
// removes exactly that activation from the store.
func (r *Resolver) find(ctx context.Context, id placement.Identity) (placement.Activated, bool, error) {
	a, ok, err := r.storage.Load(ctx, id)
	if err != nil || !ok {
		return placement.Activated{}, false, err
	}
	if r.hosts.Runs(a.Member, id, a.Ref) {
		return activatedOf(id, a), true, nil
	}
	return placement.Activated{}, false, r.storage.Remove(ctx, id, a)
}

// activate starts an activation on a member while holding l, and stores it.
func (r *Resolver) activate(ctx context.Context, l placement.SpawnLock) (placement.Activated, error) {
	errs := []error{fmt.Errorf("ensure %v: %w", l.Identity, placement.ErrNoHost)}
	for _, member := range r.hosts.Members() {
		ref, err := r.hosts.Begin(member, l.Identity)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		a := placement.StoredActivation{Member: member, Ref: ref}
		if err := r.storage.Store(ctx, l, a); err != nil {
			return placement.Activated{}, r.abortActivation(ctx, l, a, err)
		}
		r.hosts.Act(member, ref)
		return activatedOf(l.Identity, a), nil
	}
	// Ignore the error: it would hide why no member activated the identity, and the lock expires
	// anyway.
	_ = r.locker.Release(ctx, l)
	return placement.Activated{}, errors.Join(errs...)
}

// abortActivation stops an activation whose Store failed. If it was stored after all, the next
// caller finds that it is not running and removes it.
func (r *Resolver) abortActivation(ctx context.Context, l placement.SpawnLock, a placement.StoredActivation, err error) error {
	r.hosts.Stop(a.Member, a.Ref)
	_ = r.locker.Release(ctx, l)
	return fmt.Errorf("%v on %s: %w", l.Identity, a.Member, err)
}

// End implements [placement.Activator].
func (r *Resolver) End(ctx context.Context, a placement.Activated) error {
	if err := checkCall(ctx, a.Identity); err != nil {
		return err
	}
	ref := fmt.Sprint("pid-", uint64(a.Epoch))
	r.hosts.Stop(a.Member, ref)
	return r.storage.Remove(ctx, a.Identity, placement.StoredActivation{Member: a.Member, Ref: ref})
}

func activatedOf(id placement.Identity, a placement.StoredActivation) placement.Activated {
	n, _ := strconv.ParseUint(strings.TrimPrefix(a.Ref, "pid-"), 10, 64)
	return placement.Activated{Identity: id, Member: a.Member, Epoch: placement.Epoch(n)}
}

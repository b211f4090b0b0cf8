package placementtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/berth/berth/placement"
)

// Memory implements the contracts in memory, for one process. All users of a Memory share its
// state, like the instances of a real store. Nothing is persisted.
type Memory struct {
	stale time.Duration

	mu      sync.Mutex
	last    uint64 // last number used as a lock ID or an epoch
	locks   map[placement.Identity]memoryLock
	stored  map[placement.Identity]placement.StoredActivation
	barred  map[placement.MemberID]bool
	changed chan struct{} // closed and replaced when a lock is released or used
	hosts   []host
	active  map[placement.Identity]*memoryActivation
}

// memoryLock is a held spawn lock.
type memoryLock struct {
	id    string
	until time.Time
}

type host struct {
	member placement.MemberID
	kinds  map[string]func(placement.Identity) error
}

// memoryActivation is an activation that is starting or running.
type memoryActivation struct {
	placement.Activated
	err  error
	done chan struct{} // closed once it is running or has failed
}

// NewMemory returns an empty Memory whose unused locks expire after stale. It panics unless stale
// is positive and at most [placement.SpawnLockStaleMax].
func NewMemory(stale time.Duration) *Memory {
	if stale <= 0 || stale > placement.SpawnLockStaleMax {
		panic(fmt.Sprintf("placementtest: invalid stale timeout %v: must be positive and at most %v", stale, placement.SpawnLockStaleMax))
	}
	return &Memory{
		stale: stale, locks: map[placement.Identity]memoryLock{}, stored: map[placement.Identity]placement.StoredActivation{},
		barred: map[placement.MemberID]bool{}, changed: make(chan struct{}), active: map[placement.Identity]*memoryActivation{},
	}
}

// checkCall returns an error if id is invalid or ctx is done.
func checkCall(ctx context.Context, id placement.Identity) error {
	if err := id.Validate(); err != nil {
		return err
	}
	return context.Cause(ctx)
}

// notifyLocked wakes all calls to Wait.
func (m *Memory) notifyLocked() {
	close(m.changed)
	m.changed = make(chan struct{})
}

// holdsLocked reports whether l is currently held.
func (m *Memory) holdsLocked(l placement.SpawnLock) bool {
	s, ok := m.locks[l.Identity]
	return ok && s.id == l.ID && time.Now().Before(s.until)
}

// TryAcquire implements [placement.Locker].
func (m *Memory) TryAcquire(ctx context.Context, id placement.Identity) (placement.SpawnLock, error) {
	if err := checkCall(ctx, id); err != nil {
		return placement.SpawnLock{}, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if a, ok := m.stored[id]; ok {
		return placement.SpawnLock{}, fmt.Errorf("%v is activated on %s: %w", id, a.Member, placement.ErrNotGranted)
	}
	if s, ok := m.locks[id]; ok && time.Now().Before(s.until) {
		return placement.SpawnLock{}, fmt.Errorf("%v is being activated: %w", id, placement.ErrNotGranted)
	}
	m.last++
	s := memoryLock{id: strconv.FormatUint(m.last, 10), until: time.Now().Add(m.stale)}
	m.locks[id] = s
	return placement.SpawnLock{ID: s.id, Identity: id}, nil
}

// Release implements [placement.Locker].
func (m *Memory) Release(ctx context.Context, l placement.SpawnLock) error {
	if err := checkCall(ctx, l.Identity); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.holdsLocked(l) {
		delete(m.locks, l.Identity)
		m.notifyLocked()
	}
	return nil
}

// Load implements [placement.Storage].
func (m *Memory) Load(ctx context.Context, id placement.Identity) (placement.StoredActivation, bool, error) {
	if err := checkCall(ctx, id); err != nil {
		return placement.StoredActivation{}, false, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	a, ok := m.stored[id]
	return a, ok, nil
}

// Wait implements [placement.Storage].
func (m *Memory) Wait(ctx context.Context, id placement.Identity) (placement.StoredActivation, bool, error) {
	for {
		if err := checkCall(ctx, id); err != nil {
			return placement.StoredActivation{}, false, err
		}
		m.mu.Lock()
		a, ok := m.stored[id]
		s, locked := m.locks[id]
		changed := m.changed
		m.mu.Unlock()
		left := time.Until(s.until)
		if ok || !locked || left <= 0 {
			return a, ok, nil
		}
		over := time.NewTimer(left)
		select {
		case <-changed:
		case <-over.C:
		case <-ctx.Done():
		}
		over.Stop()
	}
}

// Store implements [placement.Storage].
func (m *Memory) Store(ctx context.Context, l placement.SpawnLock, a placement.StoredActivation) error {
	if err := errors.Join(a.Validate(), checkCall(ctx, l.Identity)); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case !m.holdsLocked(l):
		return fmt.Errorf("store %v: %w", l.Identity, placement.ErrLockNotFound)
	case m.barred[a.Member]:
		return fmt.Errorf("store %v on %s: %w", l.Identity, a.Member, placement.ErrMemberBarred)
	}
	delete(m.locks, l.Identity)
	m.stored[l.Identity] = a
	m.notifyLocked()
	return nil
}

// Remove implements [placement.Storage].
func (m *Memory) Remove(ctx context.Context, id placement.Identity, a placement.StoredActivation) error {
	if err := checkCall(ctx, id); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.stored[id] == a {
		delete(m.stored, id)
	}
	return nil
}

// RemoveMember implements [placement.Storage]. The member is barred permanently.
func (m *Memory) RemoveMember(ctx context.Context, member placement.MemberID) error {
	if err := errors.Join(member.Validate(), context.Cause(ctx)); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.barred[member] = true
	for id, a := range m.stored {
		if a.Member == member {
			delete(m.stored, id)
		}
	}
	return nil
}

// Host adds a member. kinds maps each kind that it hosts to an activation function, which rejects
// an activation by returning an error.
func (m *Memory) Host(member placement.MemberID, kinds map[string]func(placement.Identity) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hosts = append(m.hosts, host{member, kinds})
}

// Ensure implements [placement.Activator]. It tries the members in the order in which they were
// added. The result has no address.
func (m *Memory) Ensure(ctx context.Context, id placement.Identity) (placement.Activated, error) {
	if err := checkCall(ctx, id); err != nil {
		return placement.Activated{}, err
	}
	m.mu.Lock()
	a := m.active[id]
	if a == nil {
		m.last++
		a = &memoryActivation{Activated: placement.Activated{Identity: id, Epoch: placement.Epoch(m.last)}, done: make(chan struct{})}
		m.active[id] = a
		go m.activate(a, slices.Clone(m.hosts)) // exits when the hosts' functions return
	}
	m.mu.Unlock()
	select {
	case <-a.done:
		return a.Activated, a.err
	case <-ctx.Done():
		return placement.Activated{}, context.Cause(ctx)
	}
}

// activate tries each host in turn.
func (m *Memory) activate(a *memoryActivation, hosts []host) {
	var errs []error
	for _, h := range hosts {
		begin := h.kinds[a.Identity.Kind]
		if begin == nil {
			errs = append(errs, fmt.Errorf("%s does not host the kind", h.member))
			continue
		}
		err := begin(a.Identity)
		if err == nil {
			a.Member = h.member
			close(a.done)
			return
		}
		errs = append(errs, fmt.Errorf("%s: %w", h.member, err))
	}
	m.mu.Lock()
	delete(m.active, a.Identity)
	m.mu.Unlock()
	noHost := fmt.Errorf("ensure %v: %w", a.Identity, placement.ErrNoHost)
	a.Activated, a.err = placement.Activated{}, errors.Join(append([]error{noHost}, errs...)...)
	close(a.done)
}

// End implements [placement.Activator].
func (m *Memory) End(ctx context.Context, x placement.Activated) error {
	if err := checkCall(ctx, x.Identity); err != nil {
		return err
	}
	m.mu.Lock()
	a := m.active[x.Identity]
	m.mu.Unlock()
	if a == nil || a.Epoch != x.Epoch {
		return nil
	}
	select {
	case <-a.done:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.active[x.Identity] == a {
		delete(m.active, x.Identity)
	}
	return nil
}

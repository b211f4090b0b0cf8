package runner

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// This file limits how many jobs and deliveries of a process run concurrently.

const (
	// kindDeliveriesMax limits the deliveries to one kind that are not slow.
	kindDeliveriesMax = 256
	// receiverDeliveriesMax limits the deliveries to one key, so that a stuck key leaves slots for the others.
	receiverDeliveriesMax = kindDeliveriesMax / 2
	// openDeliveriesMax limits the deliveries to one kind, including the slow ones.
	openDeliveriesMax = 16 * kindDeliveriesMax

	// A delivery is slow once it has taken slowFactor times as long as the latest that has got an ack, within the
	// bounds slowMin and slowMax. A fixed time would not do: if the receivers are overloaded, all deliveries take
	// long, and more of them would only add to that load.
	slowFactor       = 4
	slowMin, slowMax = 100 * time.Millisecond, time.Second
)

// slotGroup identifies the attempts that share a limit.
type slotGroup struct {
	size    int
	kind    string
	jobName string
	sender  string
	to      string
	// isRetry separates the routes that have failed, so that their retries never take the slot of a new message.
	isRetry bool
}

// slots has a semaphore for each group that is in use. The zero value is ready for use.
type slots struct {
	mu     sync.Mutex
	groups map[slotGroup]*semaphore
}

type semaphore struct {
	taken   chan struct{}
	users   int          // that have a slot, or wait for one; guarded by slots.mu
	ackTime atomic.Int64 // the Duration of the latest delivery that has got an ack
}

// slot is a place in a group's semaphore.
type slot struct {
	slots     *slots
	group     slotGroup
	semaphore *semaphore
	isFreed   atomic.Bool
}

// take waits for a slot of a group, in the order of the calls. It returns the cause of ctx if ctx is done first.
func (s *slots) take(ctx context.Context, group slotGroup) (*slot, error) {
	s.mu.Lock()
	if s.groups == nil {
		s.groups = map[slotGroup]*semaphore{}
	}
	sem := s.groups[group]
	if sem == nil {
		sem = &semaphore{taken: make(chan struct{}, group.size)}
		s.groups[group] = sem
	}
	sem.users++
	s.mu.Unlock()

	taken := &slot{slots: s, group: group, semaphore: sem}
	select {
	case sem.taken <- struct{}{}:
		return taken, nil
	case <-ctx.Done():
		taken.leaveGroup()
		return nil, context.Cause(ctx)
	}
}

// free gives the slot up. Later calls do nothing.
func (t *slot) free() {
	if !t.isFreed.Swap(true) {
		<-t.semaphore.taken
		t.leaveGroup()
	}
}

func (t *slot) leaveGroup() {
	t.slots.mu.Lock()
	defer t.slots.mu.Unlock()
	if t.semaphore.users--; t.semaphore.users == 0 {
		delete(t.slots.groups, t.group)
	}
}

// forDelivery waits for the slots of a delivery, and calls send.
//
// The runner does not know which receivers share a process. If a process with many keys is lost, the deliveries to
// it would keep all slots of their kind until they time out. So a delivery that has become slow continues without
// that slot.
func (s *slots) forDelivery(ctx context.Context, d jobrow.Delivery, isRetry bool, send func() error) error {
	kind := jobrow.IdentityOf(d.To).Kind
	groups := [...]slotGroup{
		{size: receiverDeliveriesMax, to: d.To},
		// The further deliveries of a fan-out wait here, so those of other senders need not queue behind them.
		{size: kindDeliveriesMax, kind: kind, isRetry: isRetry, sender: d.From},
		{size: openDeliveriesMax, kind: kind, isRetry: isRetry},
		{size: kindDeliveriesMax, kind: kind, isRetry: isRetry},
	}
	var taken [len(groups)]*slot
	for i, group := range groups {
		next, err := s.take(ctx, group)
		if err != nil {
			return err
		}
		defer next.free()
		taken[i] = next
	}
	ofSender, open, ofKind := taken[1], taken[2], taken[3]

	ackTime := &open.semaphore.ackTime
	slowAfter := min(max(slowFactor*time.Duration(ackTime.Load()), slowMin), slowMax)
	defer time.AfterFunc(slowAfter, func() {
		ofSender.free()
		ofKind.free()
	}).Stop()
	began := time.Now()
	err := send()
	if err == nil {
		ackTime.Store(int64(time.Since(began)))
	}
	return err
}

package locktimer

import "github.com/berth/berth/placement"

// ClaimWatch signals that a claim may have changed. A watched claim has a waiting call, so it does
// not time out.
type ClaimWatch struct {
	// C is ready if the claim has changed since the last receive, or if the timer missed changes.
	C         chan struct{}
	key       claimKey
	lingering bool // the call was canceled and waits for a retry
	joined    bool // another watch of the claim started while this one lingered
	decided   bool // another watch ended without having to yield the claim
}

// WatchClaim watches a claim. The caller must check the state after this call and after each
// receive from C, and must call [Timer.UnwatchClaim] when done.
func (t *Timer) WatchClaim(name string, token placement.Epoch) *ClaimWatch {
	w := &ClaimWatch{C: make(chan struct{}, 1), key: claimKey{name, token}}
	t.mu.Lock()
	defer t.mu.Unlock()
	all := t.watches[w.key]
	if all == nil {
		all = map[*ClaimWatch]struct{}{}
		t.watches[w.key] = all
	}
	for other := range all {
		other.joined = true
	}
	all[w] = struct{}{}
	return w
}

// LingerOnClaim records that the call of w was canceled and may be retried.
func (t *Timer) LingerOnClaim(w *ClaimWatch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	w.lingering, w.joined = true, false
}

// UnwatchClaim ends a watch. Ending the last watch of a claim restarts its idle timeout. Ending a
// watch again changes nothing.
//
// It reports whether the caller must yield the claim to another attempt instead of withdrawing it.
// That other attempt's client may hold the lock by now, and must not lose it to an abandoned
// earlier attempt. The caller must yield if another watch of the claim:
//   - is active and not lingering,
//   - started while this one lingered, or
//   - ended without having to yield.
func (t *Timer) UnwatchClaim(w *ClaimWatch) (yield bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := t.watches[w.key]
	_, registered := all[w]
	delete(all, w)
	yield = w.decided || (w.lingering && w.joined)
	for other := range all {
		yield = yield || !other.lingering
	}
	for other := range all {
		other.decided = other.decided || (registered && !yield)
	}
	if !registered || len(all) > 0 {
		return yield
	}
	delete(t.watches, w.key)
	if _, waits := t.idleTimers.At(w.key); waits {
		l, _ := t.group.View().Lock(w.key.name)
		if c, held, ok := l.Claim(w.key.token); ok && !held {
			t.idleTimers.Set(w.key, t.now().Add(c.Patience))
		}
	}
	return yield
}

func (t *Timer) wakeClaimLocked(k claimKey) {
	for w := range t.watches[k] {
		select {
		case w.C <- struct{}{}:
		default:
		}
	}
}

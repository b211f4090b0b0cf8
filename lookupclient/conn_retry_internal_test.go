package lookupclient

import (
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
)

// The backoff grows up to a limit, is longer for an overloaded cluster, honors retry hints, and has
// jitter.
func TestBackoffPolicy(t *testing.T) {
	for _, x := range []struct {
		e           *Error
		first, last time.Duration // mean delays
		least       time.Duration
	}{
		{&Error{Reason: apiv1.ReasonUnreachable}, backoffFirst, backoffMax, backoffFirst / 2},
		{&Error{Reason: apiv1.ReasonUnsettled}, backoffFirst, backoffMax, backoffFirst / 2},
		{&Error{Reason: apiv1.ReasonOverloaded}, overloadedFirst, overloadedMax, overloadedFirst / 2},
		{&Error{Reason: apiv1.ReasonNoLeader, RetryAfter: 200 * time.Millisecond}, 200 * time.Millisecond, backoffMax, 150 * time.Millisecond},
		{&Error{Reason: apiv1.ReasonNoLeader, RetryAfter: time.Hour}, retryHintMax, backoffMax, retryHintMax * 3 / 4},
	} {
		const many = 2000
		var first, last time.Duration
		seen := map[time.Duration]bool{}
		for range many {
			p := newBackoffPolicy()
			d := p.next(x.e)
			seen[d] = true
			first += d
			if d < x.least {
				t.Fatalf("%v: first delay %v, want at least %v", x.e.Reason, d, x.least)
			}
			for range 30 {
				d = p.next(x.e)
			}
			last += d
			if d > x.last*3/2+1 {
				t.Fatalf("%v: last delay %v, want at most %v", x.e.Reason, d, x.last*3/2)
			}
		}
		first /= many
		if first < x.first*9/10 || first > x.first*11/10 {
			t.Errorf("%v: first %v, want about %v", x.e.Reason, first, x.first)
		}
		last /= many
		if last < x.last*9/10 || last > x.last*11/10 {
			t.Errorf("%v: last %v, want about %v", x.e.Reason, last, x.last)
		}
		if len(seen) < many/2 {
			t.Errorf("%v: %d distinct delays of %d, want at least half", x.e.Reason, len(seen), many)
		}
	}
}

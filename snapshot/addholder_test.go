package snapshot

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/berth/berth/placement"
)

// AddHolder gives the state of AddClaim and Grant, and leaves published views unchanged.
func TestAddHolderMatchesGrant(t *testing.T) {
	const sessions = 4
	rng := rand.New(rand.NewPCG(1, 2))
	fast, slow := NewEditor(Empty()), NewEditor(Empty())
	for id := range placement.SessionID(sessions) {
		s := placement.Session{ID: id + 1, TTL: time.Second, Holder: "h"}
		fast.OpenSession(s)
		slow.OpenSession(s)
	}
	want := map[*View]Digest{}
	for token := placement.Epoch(1); token < 2000; token++ {
		name := fmt.Sprint(rng.IntN(20))
		c := placement.Claim{Token: token, Session: placement.SessionID(1 + rng.IntN(sessions)), Mode: placement.LockShared}
		if old, _, ok := fast.View().ClaimOf(c.Session, name); ok {
			fast.RemoveClaim(name, old.Token)
			slow.RemoveClaim(name, old.Token)
		} else {
			fast.AddHolder(name, 0, c)
			slow.AddClaim(name, 0, c)
			slow.Grant(name)
		}
		if rng.IntN(10) == 0 {
			want[fast.Publish()] = slow.Publish().Digest()
		}
	}
	for v, want := range want {
		if got, recomputed := v.Digest(), v.RecomputeDigest(); got != want || recomputed != want {
			t.Fatalf("got digest %v, recomputed %v, want %v", got, recomputed, want)
		}
	}
}

func TestAddHolderRejectsOvertaking(t *testing.T) {
	e := NewEditor(Empty())
	e.OpenSession(placement.Session{ID: 1, TTL: time.Second, Holder: "h"})
	e.OpenSession(placement.Session{ID: 2, TTL: time.Second, Holder: "h"})
	e.AddClaim("l", 0, placement.Claim{Token: 3, Session: 1, Mode: placement.LockShared})
	defer func() {
		if recover() == nil {
			t.Error("got a holder after a waiting claim, want a panic")
		}
	}()
	e.AddHolder("l", 0, placement.Claim{Token: 4, Session: 2, Mode: placement.LockShared})
}

package lease

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

const readLease = 4 * time.Second // 5 s with the clock-drift margin

// leading returns a tenure that starts at index 10, grants read leases, and has no previous leader
// to wait for.
func leading() *Tenure {
	return Begin(Started{Term: 3, Index: 10, Barrier: 7, MaxReadLease: readLease, ReadLease: readLease}, 0)
}

// grant grants a lease to a holder, or fails the test.
func grant(t *testing.T, ten *Tenure, holder uint64, t0 Instant, index uint64) Grant {
	t.Helper()
	g, refusal := ten.Grant(Request{Holder: holder, Name: fmt.Sprintf("s%d", holder), Nonce: holder * 100}, t0, index, t0)
	if refusal != None {
		t.Fatalf("holder %d is refused: %v", holder, refusal)
	}
	return g
}

// S4: a new holder's floor is the leader's published index, and Grant records the lease before it
// returns.
func TestGrant_FloorIsLeaderIndex(t *testing.T) {
	ten := leading()
	if g := grant(t, ten, 1, 0, 12); g != (Grant{Nonce: 100, ReadLease: readLease, Floor: 12}) {
		t.Errorf("Grant = %+v, want nonce 100, a lease of 4s and floor 12", g)
	}
	if got := ten.Barrier(0, 20, 3); got != 12 {
		t.Errorf("after the grant the barrier is %d, want 12", got)
	}
}

// S4: the floor is at least the current barrier, even if the caller loaded an older index before it
// took the lock.
func TestGrant_FloorIsAtLeastBarrier(t *testing.T) {
	ten := leading()
	ten.Barrier(0, 15, 3)
	if g := grant(t, ten, 1, 0, 12); g.Floor != 15 {
		t.Errorf("the floor is %d, want the barrier 15", g.Floor)
	}
}

// S4: a record lasts 1.25 times the lease, measured from before the leadership check.
func TestGrant_RecordIncludesDriftMargin(t *testing.T) {
	ten := leading()
	g, refusal := ten.Grant(Request{Holder: 1}, 1*second, 12, 3*second)
	if refusal != None || g.Floor != 12 {
		t.Fatalf("Grant = %+v, %v; want floor 12", g, refusal)
	}
	if got := ten.Barrier(6*second-1, 20, 3); got != 12 {
		t.Errorf("before the record expires the barrier is %d, want 12", got)
	}
	if got := ten.Barrier(6*second, 20, 3); got != 20 {
		t.Errorf("after the record expires the barrier is %d, want 20", got)
	}
}

// S4: leadership checks overlap, so a grant with an older t0 must not shorten the record.
func TestGrant_NeverShortensRecord(t *testing.T) {
	ten := leading()
	grant(t, ten, 1, 2*second, 12)
	grant(t, ten, 1, 1*second, 12)
	if got := ten.Barrier(7*second-1, 20, 3); got != 12 {
		t.Errorf("the barrier is %d, want 12", got)
	}
}

// S4: an expired record is replaced, not extended.
func TestGrant_ReplacesExpiredRecord(t *testing.T) {
	ten := leading()
	grant(t, ten, 1, 0, 12)
	if g := grant(t, ten, 1, 5*second, 20); g.Floor != 20 {
		t.Errorf("the floor is %d, want 20", g.Floor)
	}
	if got := ten.Barrier(5*second, 30, 3); got != 20 {
		t.Errorf("the barrier is %d, want 20", got)
	}
}

// S5: a renewal does not raise the Low of a live record, because the grant may never arrive.
func TestGrant_RenewalKeepsLow(t *testing.T) {
	ten := leading()
	grant(t, ten, 1, 0, 12)
	if g := grant(t, ten, 1, 1*second, 20); g.Floor != 12 {
		t.Errorf("the floor of the renewal is %d, want 12", g.Floor)
	}
	if got := ten.Barrier(1*second, 20, 3); got != 12 {
		t.Errorf("the barrier is %d, want 12", got)
	}
}

// S5: an acknowledgement, standalone or in a request, advances the barrier and never lowers it.
func TestAck_RaisesLow(t *testing.T) {
	ten := leading()
	grant(t, ten, 1, 0, 12)
	grant(t, ten, 2, 0, 12)
	ten.Ack(1, 18, 0)
	if got := ten.Barrier(0, 20, 3); got != 12 {
		t.Errorf("one of two acknowledged: the barrier is %d, want 12", got)
	}
	if g, _ := ten.Grant(Request{Holder: 2, Index: 15}, 0, 20, 0); g.Floor != 15 {
		t.Errorf("the floor is %d, want the acknowledged 15", g.Floor)
	}
	ten.Ack(2, 14, 0)
	if got := ten.Barrier(0, 20, 3); got != 15 {
		t.Errorf("the barrier is %d, want 15", got)
	}
	ten.Ack(2, 99, 0)
	if got := ten.Barrier(0, 20, 3); got != 18 {
		t.Errorf("the barrier is %d, want 18", got)
	}
}

// S5: an acknowledgement has no effect unless the same incarnation has a live record.
func TestAck_NeedsLiveRecord(t *testing.T) {
	ten := leading()
	grant(t, ten, 1, 0, 12)
	ten.Ack(2, 20, 0)
	if got := ten.Barrier(0, 20, 3); got != 12 {
		t.Errorf("another incarnation acknowledged: the barrier is %d, want 12", got)
	}
	ten.Ack(2, 30, 0)
	if g := grant(t, ten, 2, 0, 12); g.Floor != 12 {
		t.Errorf("after an acknowledgement from before the record the floor is %d, want 12", g.Floor)
	}
}

// S6: the barrier is the minimum of the leader's index and the Low of every live record. It only
// advances in the tenure's term.
func TestBarrier_FollowsSlowestHolder(t *testing.T) {
	ten := leading()
	grant(t, ten, 1, 0, 14)
	grant(t, ten, 2, 1*second, 12)
	for _, tt := range []struct {
		now         Instant
		index, term uint64
		want        uint64
	}{{1 * second, 11, 3, 11}, {1 * second, 20, 4, 11}, {1 * second, 20, 3, 12}, {6*second - 1, 20, 3, 12}, {6 * second, 20, 3, 20}} {
		if got := ten.Barrier(tt.now, tt.index, tt.term); got != tt.want {
			t.Errorf("at %v, index %d, term %d the barrier is %d, want %d", time.Duration(tt.now), tt.index, tt.term, got, tt.want)
		}
	}
}

// When the slowest holder's record expires, the next slowest limits the barrier.
func TestBarrier_SkipsExpiredHolder(t *testing.T) {
	ten := leading()
	grant(t, ten, 1, 0, 12)
	grant(t, ten, 2, 2*second, 14)
	if got := ten.Barrier(5*second, 20, 3); got != 14 {
		t.Errorf("the barrier is %d, want 14", got)
	}
}

// S3: a tenure grants leases while it waits for those of previous leaders to expire.
func TestBarrier_GrantsDuringInitialWait(t *testing.T) {
	ten := Begin(Started{Term: 3, Index: 10, Barrier: 7, FormerReadLease: readLease, MaxReadLease: readLease, ReadLease: readLease}, 0)
	grant(t, ten, 1, 1*second, 12)
	if got := ten.WaitLeft(2 * second); got != 3*time.Second {
		t.Errorf("WaitLeft = %v, want 3s", got)
	}
	for _, tt := range []struct {
		now  Instant
		want uint64
	}{{5*second - 1, 7}, {5 * second, 12}, {6 * second, 20}} {
		if got := ten.Barrier(tt.now, 20, 3); got != tt.want {
			t.Errorf("at %v the barrier is %d, want %d", time.Duration(tt.now), got, tt.want)
		}
	}
	if got := ten.WaitLeft(5 * second); got != 0 {
		t.Errorf("WaitLeft after the wait = %v, want 0", got)
	}
}

// S3: a lease is never longer than the announced length, which is all that the next leader waits
// for.
func TestGrant_CappedAtAnnouncedLength(t *testing.T) {
	ten := Begin(Started{Term: 3, Index: 10, Barrier: 7, MaxReadLease: time.Second, ReadLease: readLease}, 0)
	if g := grant(t, ten, 1, 0, 12); g.ReadLease != time.Second {
		t.Errorf("got a lease of %v, want the announced %v", g.ReadLease, time.Second)
	}
	if l, _ := ten.Own(0); l.Expiry != second {
		t.Errorf("the leader's own lease lasts %v, want 1s", time.Duration(l.Expiry))
	}
}

// S8: the leader's own lease starts before the leadership check, and its floor is the Start entry.
func TestOwn_FloorIsTheStart(t *testing.T) {
	ten := leading()
	if got, ok := ten.Own(2 * second); !ok || got != (Lease{Expiry: 6 * second, Floor: 10}) {
		t.Errorf("Own = %+v, %v; want expiry at 6s and floor 10", got, ok)
	}
	if got := ten.Barrier(2*second, 20, 3); got != 20 {
		t.Errorf("with only the leader's own lease the barrier is %d, want 20", got)
	}
}

// With read leases disabled there are no holders, and the barrier is the published index.
func TestGrant_Disabled(t *testing.T) {
	ten := Begin(Started{Term: 3, Index: 10, Barrier: 7}, 0)
	if g, refusal := ten.Grant(Request{Holder: 1}, 0, 12, 0); refusal != NoLeases || g != (Grant{}) {
		t.Errorf("Grant = %+v, %v; want NoLeases", g, refusal)
	}
	if l, ok := ten.Own(0); ok {
		t.Errorf("Own = %+v, want no lease", l)
	}
	if got := ten.Barrier(0, 12, 3); got != 12 {
		t.Errorf("the barrier is %d, want 12", got)
	}
}

func TestGrant_RejectsLate(t *testing.T) {
	ten := leading()
	if _, refusal := ten.Grant(Request{Holder: 1}, 1*second, 12, 6*second); refusal != Late {
		t.Errorf("refusal %v, want %v", refusal, Late)
	}
	if got := ten.Holders(1 * second); got != nil {
		t.Errorf("Holders = %v, want none", got)
	}
}

// A holder that has delayed a removal for longer than Grace is not renewed. It can get a new lease
// after the old one has expired.
func TestGrant_RejectsLaggingHolder(t *testing.T) {
	ten := leading()
	grant(t, ten, 1, 0, 12)
	grant(t, ten, 2, 0, 12)
	ten.Removed(13, 1*second)
	late := Instant(1*second) + Instant(Grace) + 1
	ten.Ack(2, 13, late)
	for _, tt := range []struct {
		now    Instant
		holder uint64
		want   Refusal
	}{{late - 1, 1, None}, {late, 1, Behind}, {late, 2, None}, {late, 3, None}, {late - 1 + Instant(Stretch(readLease)), 1, None}} {
		if _, got := ten.Grant(Request{Holder: tt.holder}, tt.now, 14, tt.now); got != tt.want {
			t.Errorf("at %v holder %d: %v, want %v", time.Duration(tt.now), tt.holder, got, tt.want)
		}
	}
	ten = leading()
	grant(t, ten, 1, 0, 12)
	ten.Removed(13, 1*second)
	if _, got := ten.Grant(Request{Holder: 1, Index: 13}, late, 14, late); got != None {
		t.Errorf("request that acknowledges the removal: got refusal %v, want none", got)
	}
}

func TestGrant_HolderLimit(t *testing.T) {
	ten := leading()
	for i := range uint64(HoldersMax) {
		grant(t, ten, i+1, Instant(i), 12)
	}
	if _, got := ten.Grant(Request{Holder: HoldersMax + 1}, 1*second, 12, 1*second); got != Full {
		t.Errorf("refusal %v, want %v", got, Full)
	}
	grant(t, ten, 1, 1*second, 12) // an existing holder can renew
	if _, got := ten.Grant(Request{Holder: HoldersMax + 1}, 1*second, 12, 5*second+1); got != None {
		t.Errorf("after a record expired: got refusal %v, want none", got)
	}
}

// Holders and HeldBy tell an operator which servers hold leases and which one delays removals.
func TestHolders_HeldBy(t *testing.T) {
	ten := leading()
	grant(t, ten, 3, 0, 12)
	grant(t, ten, 1, 1*second, 13)
	grant(t, ten, 2, 1*second, 12)
	want := []Record{{1, "s1", 13, 6 * second}, {2, "s2", 12, 6 * second}, {3, "s3", 12, 5 * second}}
	if got := ten.Holders(1 * second); !slices.Equal(got, want) {
		t.Errorf("Holders = %v, want %v", got, want)
	}
	if got, ok := ten.HeldBy(13, 1*second); !ok || got != want[1] {
		t.Errorf("HeldBy(13) = %v, %v, want %v", got, ok, want[1])
	}
	if got, ok := ten.HeldBy(12, 1*second); ok {
		t.Errorf("HeldBy(12) = %v, want none", got)
	}
	if got := ten.Holders(5 * second); !slices.Equal(got, want[:2]) {
		t.Errorf("Holders after one expired = %v, want %v", got, want[:2])
	}
}

func TestOldestWait(t *testing.T) {
	ten := leading()
	grant(t, ten, 1, 0, 12)
	ten.Removed(11, 0) // does not count once the barrier passes it
	ten.Removed(13, 1*second)
	ten.Removed(14, 2*second)
	ten.Removed(14, 3*second)
	ten.Barrier(2*second, 14, 3)
	if got := ten.OldestWait(3 * second); got != 2*time.Second {
		t.Errorf("OldestWait = %v, want 2s", got)
	}
	ten.Ack(1, 13, 3*second)
	ten.Barrier(3*second, 14, 3)
	if got := ten.OldestWait(3 * second); got != time.Second {
		t.Errorf("OldestWait after the first removal completed = %v, want 1s", got)
	}
	ten.Ack(1, 14, 3*second)
	ten.Barrier(3*second, 14, 3)
	if got := ten.OldestWait(3 * second); got != 0 {
		t.Errorf("OldestWait without pending removals = %v, want 0", got)
	}
}

// The table stays small and loses no removal, however many are pending.
func TestPendingRemovals_Bounded(t *testing.T) {
	var r pendingRemovals
	for i := range Instant(100_000) {
		r.add(uint64(i)+1, i*second/1000)
	}
	if len(r.marks) != marksMax || cap(r.marks) > 2*marksMax {
		t.Errorf("got %d marks with capacity %d, want marksMax and at most twice that", len(r.marks), cap(r.marks))
	}
	if got := r.overdue(100 * second); got != 100_000 {
		t.Errorf("overdue(100s) = %d, want 100000", got)
	}
	if got := r.overdue(3 * second); got < 2751 || got > 2800 {
		t.Errorf("overdue(3s) = %d, want 2751 to 2800", got)
	}
	r.dropThrough(99_999)
	if r.oldestWait(100*second) == 0 {
		t.Error("dropThrough(99999) dropped the removal at 100000")
	}
	r.dropThrough(100_000)
	if len(r.marks) != 0 {
		t.Errorf("got marks %v after dropping all, want none", r.marks)
	}
}

// The cost of Barrier must not depend on the number of holders.
func BenchmarkBarrier(b *testing.B) {
	for _, n := range []uint64{0, 3, HoldersMax} {
		b.Run(fmt.Sprintf("holders=%d", n), func(b *testing.B) {
			ten := leading()
			for i := range n {
				ten.Grant(Request{Holder: i + 1}, 0, 12, 0)
			}
			b.ReportAllocs()
			for b.Loop() {
				ten.Barrier(0, 20, 3)
			}
		})
	}
}

// If the clock jumps back by an hour, no lease expires early and no removal is delayed by an hour.
func TestTenure_ClockJumpKeepsDurations(t *testing.T) {
	const hour = 3600 * second
	ten := Begin(Started{Term: 3, Index: 10, Barrier: 7, FormerReadLease: readLease, MaxReadLease: readLease, ReadLease: readLease}, hour)
	grant(t, ten, 1, hour+1*second, 12) // until hour + 6 s
	ten.Removed(13, hour+2*second)
	ten.Back(time.Hour)
	for _, tt := range []struct {
		now  Instant
		want uint64
	}{{5*second - 1, 7}, {5 * second, 12}, {6*second - 1, 12}, {6 * second, 20}} {
		if got := ten.OldestWait(tt.now); tt.want < 13 && got != tt.now.Sub(2*second) {
			t.Errorf("OldestWait(%v) = %v, want the time since 2s", time.Duration(tt.now), got)
		}
		if got := ten.Barrier(tt.now, 20, 3); got != tt.want {
			t.Errorf("at %v the barrier is %d, want %d", time.Duration(tt.now), got, tt.want)
		}
	}
}

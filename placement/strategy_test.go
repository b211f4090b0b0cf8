package placement

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
)

// pick returns the member that s chooses, or nil.
func pick(s Strategy, q Query, from []*Member) (*Member, Reason) {
	if q.Load == nil {
		q.Load = noLoad
	}
	c := s.Choose(&q, from)
	for _, m := range from {
		if m.Incarnation == c.Owner {
			return m, c.Reason
		}
	}
	return nil, c.Reason
}

// attempts returns the members in the order in which they are tried if all fail. Each attempt has
// its own epoch.
func attempts(s Strategy, q Query, from []*Member, most int) (tried []*Member) {
	for n := range most {
		q.Attempt = uint8(n)
		q.Epoch += 1 << 12
		m, _ := pick(s, q, from)
		if m == nil {
			return tried
		}
		tried, q.Failed = append(tried, m), m.Incarnation
	}
	return tried
}

func TestStrategyNamed(t *testing.T) {
	want := []string{"balanced", "least-loaded", "prefer-local", "protoactor-go/1", "random-by-index", "rendezvous"}
	if got := StrategyNames(); !slices.Equal(got, want) {
		t.Errorf("the strategies are %q, want %q: names are part of the log and of snapshots", got, want)
	}
	for _, name := range want {
		if s := StrategyNamed(name); s == nil || s.Name() != name {
			t.Errorf("StrategyNamed(%q) = %v, want the strategy of that name", name, s)
		}
	}
	for _, name := range []string{"", "Rendezvous", "protoactor-go", "protoactor-go/2"} {
		if s := StrategyNamed(name); s != nil {
			t.Errorf("StrategyNamed(%q) = %v, want none", name, s)
		}
	}
}

// With 60,000 keys and addresses from 127.0.0.1:8001 up, shares are within 3% of the ideal. With 16
// members, chance alone would exceed that; see TestRendezvous_SharesFollowWeights.
func TestShares_SequentialLoopbackAddresses(t *testing.T) {
	const keys = 60000
	for _, s := range []Strategy{Rendezvous{}, RandomByIndex{}, LeastLoaded{}, PreferLocal{}} {
		for _, n := range []int{2, 3, 5, 8} {
			for _, heavier := range []uint32{1, 2} {
				var from []*Member
				total := uint32(0)
				for i := range n {
					m := testMember(fmt.Sprintf("127.0.0.1-%d", 8001+i), Incarnation(i+1), "k")
					m.Address = fmt.Sprintf("127.0.0.1:%d", 8001+i)
					if i == 0 {
						m.Weight *= heavier
					}
					from, total = append(from, m), total+m.Weight
				}
				got := map[*Member]uint32{}
				load := func(m *Member) uint32 { return got[m] }
				for i := range keys {
					m, _ := pick(s, Query{Identity: Identity{"k", fmt.Sprintf("user-%d", i)}, Epoch: MakeEpoch(0, uint64(i/500), i%500), Load: load}, from)
					got[m]++
				}
				for _, m := range from {
					want := keys * float64(m.Weight) / float64(total)
					if d := math.Abs(float64(got[m]) - want); d > 0.03*want {
						t.Errorf("%s, %d members: %s of weight %d owns %d, want %.0f ± 3 %%", s.Name(), n, m.ID, m.Weight, got[m], want)
					}
				}
			}
		}
	}
}

// If a member leaves or its weight decreases, only its own keys move.
func TestStrategies_MinimalDisruption(t *testing.T) {
	const keys = 10000
	for _, s := range []Strategy{Rendezvous{}, RandomByIndex{}, ProtoActorGo1{}, PreferLocal{}} {
		for _, n := range []int{2, 3, 7, 16} {
			before := loopback(n)
			for i, m := range before {
				m.Weight = uint32(40 + 30*(i%5))
			}
			changed := n / 2
			half := *before[changed]
			half.Weight /= 2
			lighter := slices.Clone(before)
			lighter[changed] = &half
			without := slices.Delete(slices.Clone(before), changed, changed+1)
			for i := range keys {
				q := Query{Identity: Identity{"k", fmt.Sprint("key-", i)}, Epoch: Epoch(i) << 12}
				was, _ := pick(s, q, before)
				if was == before[changed] {
					continue
				}
				if now, _ := pick(s, q, without); now != was {
					t.Fatalf("%s: %v moved from %s to %s when %s left", s.Name(), q.Identity, was.ID, now.ID, before[changed].ID)
				}
				if now, _ := pick(s, q, lighter); now != was {
					t.Fatalf("%s: %v moved from %s to %s when %s got lighter", s.Name(), q.Identity, was.ID, now.ID, before[changed].ID)
				}
			}
		}
	}
}

// A member whose weight is halved keeps about the share that the new weight implies.
func TestRendezvous_HalvedWeight(t *testing.T) {
	const keys = 60000
	from := loopback(4)
	owned := func(from []*Member) (n int) {
		for i := range keys {
			if m, _ := pick(Rendezvous{}, Query{Identity: Identity{"k", fmt.Sprint(i)}}, from); m.ID == from[1].ID {
				n++
			}
		}
		return n
	}
	half := *from[1]
	half.Weight /= 2
	lighter := slices.Clone(from)
	lighter[1] = &half
	if was, now := owned(from), owned(lighter); math.Abs(float64(was)-keys/4) > 0.03*keys/4 || math.Abs(float64(now)-keys/7) > 0.03*keys/7 {
		t.Errorf("of %d keys the member owned %d and owns %d, want about 1/4 and 1/7", keys, was, now)
	}
}

// While membership is stable, each member is tried exactly once, starting with the strategy's first
// choice.
func TestAttempts_EveryMemberOnce(t *testing.T) {
	for _, s := range strategies {
		for _, n := range []int{1, 2, 3, 9} {
			from := loopback(n)
			for i, m := range from {
				m.Labels = []Label{{"zone", string(rune('a' + i%2))}}
			}
			for i := range 200 {
				q := Query{Identity: Identity{"k", fmt.Sprint(i)}, Near: Near{Label: Label{"zone", "b"}}}
				tried := attempts(s, q, from, AttemptsMax)
				seen := map[*Member]bool{}
				for _, m := range tried {
					seen[m] = true
				}
				if len(tried) != n || len(seen) != n {
					t.Fatalf("%s, %d members: got %d attempts on %d distinct members, want each member once", s.Name(), n, len(tried), len(seen))
				}
			}
		}
	}
}

// If the first candidate was chosen by an operator's move, each other member is still tried once.
func TestAttempts_AfterOperatorMove(t *testing.T) {
	from := loopback(5)
	for _, s := range strategies {
		for i := range 200 {
			first := from[i%5]
			q := Query{Identity: Identity{"k", fmt.Sprint(i)}, Attempt: 1, Failed: first.Incarnation}
			seen := map[*Member]bool{first: true}
			for ; q.Attempt < 6; q.Attempt++ {
				m, _ := pick(s, q, from)
				if (m == nil) != (q.Attempt == 5) || seen[m] {
					t.Fatalf("%s, attempt %d: chose %v (tried before: %t), want an untried member while one remains", s.Name(), q.Attempt, m, seen[m])
				}
				if m != nil {
					seen[m], q.Failed = true, m.Incarnation
				}
			}
		}
	}
}

// If the failed candidate is gone, the strategy makes a fresh choice, however few members remain.
func TestAttempts_FailedMemberIsGone(t *testing.T) {
	for n := 1; n <= 3; n++ {
		from := loopback(n)
		for _, s := range strategies {
			for _, attempt := range []uint8{1, 2, AttemptsMax - 1} {
				q := Query{Identity: Identity{"k", "1"}, Attempt: attempt, Failed: 77}
				first, _ := pick(s, Query{Identity: q.Identity}, from)
				if m, reason := pick(s, q, from); m != first || reason != ReasonNextCandidate {
					t.Errorf("%s, attempt %d, %d members: chose %v, %v, want %v", s.Name(), attempt, n, m, reason, first.ID)
				}
			}
		}
	}
}

func TestStrategies_SkipFullMembers(t *testing.T) {
	from := loopback(4)
	for _, m := range from {
		m.Capacity = 10
	}
	room := from[2]
	q := Query{Identity: Identity{"k", "x"}, Near: Near{Member: from[0].ID}, Load: func(m *Member) uint32 {
		if m == room {
			return 9
		}
		return 10
	}}
	for _, s := range strategies {
		if m, reason := pick(s, q, from); m != room || reason != ReasonOnly {
			t.Errorf("%s chose %v, %v, want the only member with room", s.Name(), m, reason)
		}
		kind := Query{Identity: q.Identity, Near: q.Near, KindCapacity: 10, KindLoad: q.Load}
		if m, reason := pick(s, kind, from); m != room || reason != ReasonOnly {
			t.Errorf("%s chose %v, %v, want the only member with room for the kind", s.Name(), m, reason)
		}
		q := q
		q.Load = func(*Member) uint32 { return 10 }
		if m, _ := pick(s, q, from); m != nil {
			t.Errorf("%s chose %s, which is full", s.Name(), m.ID)
		}
		if m, _ := pick(s, q, nil); m != nil {
			t.Errorf("%s chose %s from an empty list, want none", s.Name(), m.ID)
		}
	}
}

func TestLeastLoaded(t *testing.T) {
	type member struct{ load, weight, capacity uint32 }
	tests := []struct {
		name    string
		members []member
		want    int
	}{
		{"least", []member{{5, 100, 0}, {4, 100, 0}, {6, 100, 0}}, 1},
		{"for its weight", []member{{10, 100, 0}, {25, 300, 0}, {10, 100, 0}}, 1},
		{"empty, the heavier one", []member{{0, 100, 0}, {0, 101, 0}, {0, 99, 0}}, 1},
		{"full", []member{{1, 100, 1}, {50, 100, 0}, {51, 100, 0}}, 1},
		{"by one in the largest numbers", []member{{1<<32 - 1, WeightMax, 0}, {1<<32 - 2, WeightMax, 0}, {1<<32 - 1, WeightMax - 1, 0}}, 1},
	}
	for _, tt := range tests {
		from := loopback(len(tt.members))
		for i, m := range tt.members {
			from[i].Weight, from[i].Capacity = m.weight, m.capacity
		}
		load := func(m *Member) uint32 { return tt.members[m.Incarnation-1].load }
		m, reason := pick(LeastLoaded{}, Query{Identity: Identity{"k", "1"}, Load: load}, from)
		if m != from[tt.want] || reason != ReasonLeastLoaded {
			t.Errorf("%s: chose %v, %v, want %s", tt.name, m, reason, from[tt.want].ID)
		}
	}
	// Ties are broken by the Rendezvous ranking.
	from := loopback(5)
	for i := range 100 {
		q := Query{Identity: Identity{"k", fmt.Sprint(i)}}
		a, _ := pick(LeastLoaded{}, q, from)
		if b, _ := pick(Rendezvous{}, q, from); a != b {
			t.Fatalf("%v: least-loaded chose %s in a tie, want the rendezvous choice %s", q.Identity, a.ID, b.ID)
		}
	}
}

func TestPreferLocal(t *testing.T) {
	from := loopback(6)
	for i, m := range from {
		m.Labels = []Label{{"disk", "ssd"}, {"zone", string(rune('a' + i%2))}}
	}
	zoneA := []*Member{from[0], from[2], from[4]}
	for i := range 200 {
		q := Query{Identity: Identity{"k", fmt.Sprint(i)}}
		far, _ := pick(Rendezvous{}, q, from)
		near, _ := pick(Rendezvous{}, q, zoneA)
		for _, tt := range []struct {
			name   string
			near   Near
			want   *Member
			reason Reason
		}{
			{"nothing", Near{}, far, ReasonRendezvous},
			{"a member", Near{Member: from[3].ID}, from[3], ReasonLocal},
			{"a label", Near{Label: Label{"zone", "a"}}, near, ReasonLocal},
			{"a member before a label", Near{Member: from[3].ID, Label: Label{"zone", "a"}}, from[3], ReasonLocal},
			{"a member that is not there", Near{Member: "other", Label: Label{"zone", "a"}}, near, ReasonLocal},
			{"a label that no member has", Near{Label: Label{"zone", "c"}}, far, ReasonRendezvous},
			{"a label of all", Near{Label: Label{"disk", "ssd"}}, far, ReasonLocal},
		} {
			q.Near = tt.near
			if m, reason := pick(PreferLocal{}, q, from); m != tt.want || reason != tt.reason {
				t.Fatalf("%s: chose %s, %v, want %s, %v", tt.name, m.ID, reason, tt.want.ID, tt.reason)
			}
		}
	}
}

func TestNear_Validate(t *testing.T) {
	for _, tt := range []struct {
		near Near
		want string // substring of the error; empty if valid
	}{
		{Near{}, ""}, {Near{Member: "m1"}, ""}, {Near{Label: Label{"zone", "a"}}, ""}, {Near{Label: Label{"zone", ""}}, ""},
		{Near{Member: "a b"}, "name: ' ' at byte 1"}, {Near{Label: Label{"", "a"}}, "near label"},
		{Near{Label: Label{strings.Repeat("z", 65), ""}}, "near label"}, {Near{Label: Label{"zone", "a\n"}}, "near label"},
	} {
		if err := tt.near.Validate(); (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%+v: %v, want %q", tt.near, err, tt.want)
		}
	}
}

// Each log position gives an independent choice, which is the same on every replica.
func TestRandomByIndex_Independent(t *testing.T) {
	from := loopback(4)
	got := map[*Member]int{}
	for i := range 4000 {
		q := Query{Identity: Identity{"k", "1"}, Epoch: MakeEpoch(0, uint64(i), 0)}
		m, reason := pick(RandomByIndex{}, q, from)
		again, _ := pick(RandomByIndex{}, q, from)
		if m != again || reason != ReasonRandom {
			t.Fatalf("index %d: chose %s, then %s, for reason %v; want the same member and ReasonRandom", i, m.ID, again.ID, reason)
		}
		got[m]++
	}
	for _, m := range from {
		if n := got[m]; n < 850 || n > 1150 {
			t.Errorf("%s was chosen %d times of 4,000, want about 1,000", m.ID, n)
		}
	}
}

// vectors is the content of testdata/protoactor-go.json: results recorded from protoactor-go.
type vectors struct {
	MemberSets  map[string][]vectorMember `json:"member_sets"`
	Vectors     []vector                  `json:"vectors"`
	EdgeVectors []vector                  `json:"edge_vectors"`
}

type vectorMember struct {
	ID, Host, Address string
	Port              int
	Kinds             []string
}

type vector struct {
	Set, Kind, Identity, Why string
	Members                  []vectorMember
	Score                    uint32
	Want                     string `json:"protoactor_go"`
}

func (v *vector) roster(members []vectorMember) (r Roster) {
	for i, x := range members {
		m := &Member{ID: MemberID(x.ID), Incarnation: Incarnation(i + 1), Address: x.Address, Kinds: x.Kinds, State: MemberLive}
		if m.Address == "" {
			m.Address = fmt.Sprintf("%s:%d", x.Host, x.Port)
		}
		if m.Kinds == nil {
			m.Kinds = []string{v.Kind}
		}
		m.Normalize()
		r.Put(m)
	}
	return r
}

func TestProtoActorGo1_Vectors(t *testing.T) {
	b, err := os.ReadFile("testdata/protoactor-go.json")
	if err != nil {
		t.Fatal(err)
	}
	var all vectors
	if err := json.Unmarshal(b, &all); err != nil {
		t.Fatal(err)
	}
	if len(all.Vectors) < 100 || len(all.EdgeVectors) < 2 {
		t.Fatalf("got %d vectors and %d edge vectors, want at least 100 and 2", len(all.Vectors), len(all.EdgeVectors))
	}
	for _, v := range append(all.Vectors, all.EdgeVectors...) {
		members := v.Members
		if members == nil {
			members = all.MemberSets[v.Set]
		}
		from := v.roster(members).Eligible(nil, v.Kind)
		got := ""
		if m, _ := pick(ProtoActorGo1{}, Query{Identity: Identity{v.Kind, v.Identity}}, from); m != nil {
			got = m.Address
			if s := fnv1a(fnv1a(fnvOffset, v.Identity), got); v.Score != 0 && s != v.Score {
				t.Errorf("%s/%q: score %d, want %d", v.Kind, v.Identity, s, v.Score)
			}
		}
		if got != v.Want {
			t.Errorf("%s %s/%q is on %q, want %q %s", v.Set, v.Kind, v.Identity, got, v.Want, v.Why)
		}
	}
}

// The golden file ensures that a different version or processor makes the same choices. Otherwise
// replicas would diverge.
func TestStrategies_Golden(t *testing.T) {
	var b strings.Builder
	for _, s := range strategies {
		for _, n := range []int{1, 3, 16} {
			from := loopback(n)
			for i, m := range from {
				m.Weight = []uint32{100, 50, 300}[i%3]
				m.Labels = []Label{{"zone", string(rune('a' + i%3))}}
			}
			load := func(m *Member) uint32 { return uint32(m.Incarnation) * 7 % 5 }
			for i, key := range []string{"a", "42", "src/fmt/print.go", "日本語", "f81d4fae-7dec-11d0-a765-00a0c91e6bf6"} {
				q := Query{Identity: Identity{"k", key}, Epoch: MakeEpoch(1, uint64(i), i), Near: Near{Label: Label{"zone", "b"}}, Load: load}
				q.KindLoad, q.Displaced = load, i == 1
				first, reason := pick(s, q, from)
				var names []string
				for _, m := range attempts(s, q, from, 3) {
					names = append(names, string(m.ID))
				}
				fmt.Fprintf(&b, "%-15s %2d members  %-36s %s by %v; attempts %s\n", s.Name(), n, key, first.ID, reason, strings.Join(names, " "))
			}
		}
	}
	const file = "testdata/strategies.golden"
	if *update {
		if err := os.WriteFile(file, []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if b.String() != string(want) {
		t.Errorf("choices changed; got\n%s\nwant\n%s", b.String(), want)
	}
}

func TestChoose_AllocatesNothing(t *testing.T) {
	from := loopback(16)
	for _, s := range strategies {
		for _, attempt := range []uint8{0, 3} {
			q := &Query{
				Identity: Identity{"k", strings.Repeat("x", KeyBytesMax)}, Attempt: attempt, Failed: 5, Epoch: 9 << 12,
				Near: Near{Member: "m", Label: Label{"zone", "a"}}, Load: noLoad,
			}
			if n := testing.AllocsPerRun(100, func() { s.Choose(q, from) }); n != 0 {
				t.Errorf("%s allocates %v times on attempt %d, want 0", s.Name(), n, attempt)
			}
		}
	}
}

// FuzzChoose generates members with arbitrary weights, loads and capacities. The chosen member has
// spare capacity, and the choice is empty only if no member has. Choose is deterministic and does
// not modify or reorder the members.
func FuzzChoose(f *testing.F) {
	f.Add("42", []byte{1, 2, 3, 4, 5, 6, 7, 8, 9}, uint8(0), uint64(1<<12))
	f.Add("日本", []byte{0, 0, 0, 255, 255, 1, 9, 9, 9, 0, 1, 1}, uint8(2), uint64(0))
	f.Fuzz(func(t *testing.T, key string, spec []byte, near uint8, epoch uint64) {
		if len(key) > KeyBytesMax {
			return
		}
		n := min(len(spec)/3, 20)
		from := loopback(n)
		room := 0
		for i, m := range from {
			m.Weight = 1 + uint32(spec[3*i])<<(spec[3*i]%13)
			m.Capacity = uint32(spec[3*i+1] % 8)
			m.Labels = []Label{{"zone", string(rune('a' + spec[3*i+1]%3))}}
			if m.Capacity == 0 || uint32(spec[3*i+2]) < m.Capacity {
				room++
			}
		}
		load := func(m *Member) uint32 { return uint32(spec[3*(m.Incarnation-1)+2]) }
		q := Query{Identity: Identity{"k", key}, Epoch: Epoch(epoch), Near: Near{Label: Label{"zone", string(rune('a' + near%4))}}, Load: load}
		if near%2 == 0 && n > 0 {
			q.Near.Member = from[int(near)%n].ID
		}
		order := slices.Clone(from)
		for _, s := range strategies {
			m, _ := pick(s, q, from)
			if (m == nil) != (room == 0) || m != nil && q.Full(m) {
				t.Fatalf("%s chose %+v with %d members below capacity, want one of them", s.Name(), m, room)
			}
			if again, _ := pick(s, q, from); again != m {
				t.Fatalf("%s chose %+v, then %+v", s.Name(), m, again)
			}
			tried := attempts(s, q, from, AttemptsMax)
			if len(tried) != min(room, AttemptsMax) {
				t.Fatalf("%s made %d attempts with %d members below capacity, want one each up to AttemptsMax", s.Name(), len(tried), room)
			}
			for i, m := range tried {
				if q.Full(m) || slices.Contains(tried[:i], m) {
					t.Fatalf("%s tried %s, which is full or was already tried", s.Name(), m.ID)
				}
			}
		}
		if !slices.Equal(order, from) {
			t.Fatal("Choose reordered its candidates")
		}
	})
}

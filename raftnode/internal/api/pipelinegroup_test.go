package api_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oklog/ulid/v2"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/internal/callgroup"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// groupOf returns the nth group of a stream. Its calls have a timeout of 5 s.
func groupOf(n uint64, requests ...any) *apiv1.CallGroup {
	b := callgroup.NewBuilder(n*callgroup.Span, requests[0], false, 0)
	for _, r := range requests {
		b.Add(r, 5*time.Second)
	}
	return b.Message
}

func groupsOf(groups ...*apiv1.CallGroup) *apiv1.CallBatch { return &apiv1.CallBatch{Groups: groups} }

// placeRequests returns a request for each "kind/key".
func placeRequests(names ...string) (requests []any) {
	for _, name := range names {
		kind, key, _ := strings.Cut(name, "/")
		requests = append(requests, &apiv1.PlaceRequest{Kind: kind, Key: key, Retry: &apiv1.Retry{KnownIndex: 1}})
	}
	return requests
}

// groupResult is a result in any form.
type groupResult struct {
	reason  string // or "OK" or "declined"
	compact bool
	value   uint64 // the epoch or the token
	after   time.Duration
}

// results sends a batch and returns the next n results by ID.
func (p rawPipeline) results(batch *apiv1.CallBatch, n int) map[uint64]groupResult {
	p.t.Helper()
	begin, all := time.Now(), map[uint64]groupResult{}
	if err := p.Send(batch); err != nil {
		p.t.Fatal(err)
	}
	add := func(id uint64, reason string, compact bool, value uint64) {
		if _, ok := all[id]; ok {
			p.t.Errorf("call %d has two results", id)
		}
		all[id] = groupResult{reason, compact, value, time.Since(begin)}
	}
	for len(all) < n {
		m, err := p.Recv()
		if err != nil {
			p.t.Fatal(err)
		}
		for _, r := range m.Results {
			switch {
			case r.Declined:
				add(r.Id, "declined", false, 0)
			case r.Error != nil:
				add(r.Id, r.Error.Reason, false, 0)
			default:
				add(r.Id, "OK", false, r.Place.GetPlacement().GetEpoch()+r.Lookup.GetPlacement().GetEpoch()+r.AcquireLock.GetToken())
			}
		}
		for i, id := range m.Settled.GetIds() {
			add(id, "OK", true, m.Settled.Epochs[i])
		}
		for i, id := range m.Granted.GetIds() {
			add(id, "OK", true, m.Granted.Tokens[i])
		}
		for _, id := range m.Released {
			add(id, "OK", true, 0)
		}
	}
	return all
}

// wantReasons checks the results of the nth group.
func wantReasons(t *testing.T, got map[uint64]groupResult, n uint64, want ...string) {
	t.Helper()
	for i, reason := range want {
		if r := got[n*callgroup.Span+uint64(i)]; r.reason != reason {
			t.Errorf("group %d, call %d: got %+v, want %s", n, i, r, reason)
		}
	}
}

// withSlowKind runs f with a member that hosts the kind file, and the kind slow, which takes 2 s.
func withSlowKind(t *testing.T, f func(*testing.T, *raftnodetest.Cluster)) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		slow := func(context.Context, *lookupclient.Activation) error { time.Sleep(2 * time.Second); return nil }
		_, stop := nodetest.JoinWithKinds(t, c, c.Network.Host("m1").Dial, map[string]lookupclient.Kind{"file": {}, "slow": {Activate: slow}})
		defer stop()
		f(t, c)
	})
}

// Each call of a group has its own deadline and error, and waits for no other. That holds on a
// follower too. The metrics count each call.
func TestGroup_CallsAreIndependent(t *testing.T) {
	for _, onLeader := range []bool{true, false} {
		withSlowKind(t, func(t *testing.T, c *raftnodetest.Cluster) {
			s := c.Leader(nil)
			if !onLeader {
				s = c.Others(s)[0]
			}
			p := openRawPipeline(t, c, s)
			g := groupOf(0, placeRequests("slow/1", "file/1", "no kind/1", "unhosted/1", "slow/2", "file/", "file/a/b")...)
			g.TimeoutsMicros[4] = 1e6
			got := p.results(groupsOf(g), 7)
			wantReasons(t, got, 0, "OK", "OK", "INVALID_ARGUMENT", "NO_ELIGIBLE_MEMBER", "UNSETTLED", "INVALID_ARGUMENT", "OK")
			for id, r := range got {
				limits := map[uint64][2]time.Duration{0: {2 * time.Second, 2200 * time.Millisecond}, 4: {500 * time.Millisecond, time.Second}}[id]
				if r.after < limits[0] || r.after > max(limits[1], 50*time.Millisecond) {
					t.Errorf("call %d took %v, want %v", id, r.after, limits)
				}
			}

			lookup := func(kind, key string) any { return &apiv1.LookupRequest{Kind: kind, Key: key} }
			found := p.results(groupsOf(groupOf(1, lookup("file", "2"), lookup("file", "a/b"), lookup("", ""), lookup("slow", "1"))), 4)
			wantReasons(t, found, 1, "NOT_PLACED", "OK", "INVALID_ARGUMENT", "OK")
			if a, b := found[callgroup.Span+1].value, found[callgroup.Span+3].value; a != got[6].value || b != got[0].value {
				t.Errorf("got the epochs %d and %d, want %d and %d", a, b, got[6].value, got[0].value)
			}

			values, _ := nodetest.Scrape(t, nodetest.HTTP(t, c, s))
			for series, want := range map[string]float64{`Place",reason="OK"}`: 3, `Place",reason="INVALID_ARGUMENT"}`: 2, `Lookup",reason="OK"}`: 2} {
				if got := values[`berth_call_duration_seconds_count{method="/berth.v1.Placements/`+series]; got != want {
					t.Errorf("%s: counted %v calls, want %v", series, got, want)
				}
			}
			time.Sleep(2 * time.Second) // until the last activation has returned
		})
	}
}

// A unary retry with the request ID that the API documents finds the result of a call in a group.
func TestGroup_UnaryRetry(t *testing.T) {
	withSlowKind(t, func(t *testing.T, c *raftnodetest.Cluster) {
		g := groupOf(0, placeRequests("file/0", "file/1", "file/2")...)
		got := openRawPipeline(t, c, c.Leader(nil)).results(groupsOf(g), 3)
		id := ulid.MustParse(g.Common.Place.Retry.RequestId)
		id[7] ^= 2 + 1
		retry := &apiv1.PlaceRequest{Kind: "file", Key: "2", Retry: &apiv1.Retry{RequestId: id.String(), Again: true, KnownIndex: 1}}
		resp, err := apiv1.NewPlacementsClient(c.Dial("client", c.Leader(nil))).Place(t.Context(), retry)
		if !resp.GetCreated() || resp.Placement.Epoch != got[2].value {
			t.Errorf("got %v, %v, want the placement that the request created, with epoch %d", resp, err, got[2].value)
		}
	})
}

// A call that waits for its lock delays no other, and can be canceled by itself. Only calls in groups
// get compact results, which older clients do not know.
func TestGroup_Locks(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		p := openRawPipeline(t, c, c.Leader(nil))
		sessions, _ := nodetest.LockClients(c, c.Leader(nil))
		open := func() uint64 {
			return nodetest.Must(sessions.OpenSession(t.Context(), &apiv1.OpenSessionRequest{Holder: "h", Ttl: durationpb.New(time.Minute)})).Session.Id
		}
		ann, bob := open(), open()
		acquire := func(name string, session uint64) *apiv1.AcquireLockRequest {
			return &apiv1.AcquireLockRequest{Name: name, Session: session, Wait: durationpb.New(3 * time.Second), Retry: &apiv1.Retry{KnownIndex: 1}}
		}
		release := func(name string, session uint64) *apiv1.ReleaseLockRequest {
			return &apiv1.ReleaseLockRequest{Name: name, Session: session, Retry: &apiv1.Retry{KnownIndex: 1}}
		}
		single := acquire("single", ann)
		single.Retry.RequestId = ulid.Make().String()
		batch := groupsOf(groupOf(1, acquire("a", ann), acquire("b", ann), acquire("a", bob), acquire("b", bob), acquire("", bob), acquire("c", 999)))
		batch.Calls = []*apiv1.Call{{Id: 1, TimeoutMicros: 5e6, AcquireLock: single}}
		const first = callgroup.Span
		got := p.results(batch, 5)
		wantReasons(t, got, 1, "OK", "OK", "", "", "INVALID_ARGUMENT", "LOCK_LOST")
		if r := got[first]; !r.compact || r.value == 0 || r.after > 50*time.Millisecond || got[1].reason != "OK" || got[1].compact {
			t.Errorf("got %+v and %+v, want a quick, compact grant and an ordinary one", r, got[1])
		}

		got = p.results(&apiv1.CallBatch{Cancel: []uint64{first + 3, first + 900}}, 1)
		if r, ok := got[first+3]; !ok || r.reason == "OK" || r.after > 1500*time.Millisecond {
			t.Errorf("got %+v, want only the end of the canceled call", got)
		}

		other := release("single", ann)
		other.Retry.RequestId = ulid.Make().String()
		batch = groupsOf(groupOf(2, release("a", ann), release("b", bob)))
		batch.Calls = []*apiv1.Call{{Id: 1, TimeoutMicros: 5e6, ReleaseLock: other}}
		got = p.results(batch, 4)
		wantReasons(t, got, 2, "OK", "LOCK_LOST")
		if !got[2*first].compact || got[1].reason != "OK" || got[1].compact || got[first+2].reason != "OK" {
			t.Errorf("got %+v, want a compact release, an ordinary one, and a grant to the waiter", got)
		}
	})
}

// A malformed message ends the stream, and none of its calls is started.
func TestGroup_Malformed(t *testing.T) {
	withSlowKind(t, func(t *testing.T, c *raftnodetest.Cluster) {
		good := groupOf(0, placeRequests("file/1")...)
		short := groupOf(1, placeRequests("file/2", "file/3")...)
		short.Names = short.Names[1:]
		full := groupOf(1, placeRequests(slices.Repeat([]string{"file/2"}, apiv1.BatchMax)...)...)
		for name, batch := range map[string]*apiv1.CallBatch{
			"short names":          groupsOf(good, short),
			"empty group":          groupsOf(good, &apiv1.CallGroup{}),
			"too many calls":       groupsOf(good, full),
			"too many with single": {Groups: []*apiv1.CallGroup{full}, Calls: []*apiv1.Call{{Id: 1}}},
			"an ID in use":         groupsOf(groupOf(0, placeRequests("slow/1")...), good),
		} {
			p := openRawPipeline(t, c, c.Leader(nil))
			err := p.Send(batch)
			for err == nil {
				_, err = p.Recv()
			}
			nodetest.WantReason(t, name, err, apiv1.ReasonInvalidArgument, "")
		}
		time.Sleep(3 * time.Second)
		unknown := proto.CloneOf(good)
		unknown.Common = &apiv1.Call{Id: callgroup.Span} // as a request of a later version appears
		lookups := groupOf(0, &apiv1.LookupRequest{Kind: "file", Key: "1"}, &apiv1.LookupRequest{Kind: "file", Key: "2"})
		got := openRawPipeline(t, c, c.Leader(nil)).results(groupsOf(lookups, unknown), 3)
		wantReasons(t, got, 0, "NOT_PLACED", "NOT_PLACED")
		wantReasons(t, got, 1, "declined")
	})
}

// The limit on the parts of a packed list applies to each group, not to the message.
func TestGroup_ManyInOneMessage(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		batch := groupsOf()
		for n := range uint64(40) {
			batch.Groups = append(batch.Groups, groupOf(n, &apiv1.LookupRequest{Kind: "file", Key: "1"}))
		}
		wantReasons(t, openRawPipeline(t, c, c.Leader(nil)).results(batch, 40), 39, "NOT_PLACED")
	})
}

// Roles and kinds limit each call of a group, whatever kind its common fields name.
func TestGroup_Roles(t *testing.T) {
	nodetest.WithRoles(t, 1, nil, func(t *testing.T, c *nodetest.RoleCluster) {
		ops := c.Client("ops", mtls.Profile{Role: role.Operator})
		if err := c.Join(ops, "m1", "cart", "user"); err != nil {
			t.Fatal(err)
		}
		const denied = string(apiv1.ReasonPermissionDenied)
		for _, tt := range []struct {
			name            string
			profile         mtls.Profile
			places, lookups []string
		}{
			{"client", mtls.Profile{Role: role.Client}, []string{"OK", "OK"}, []string{"OK", "OK"}},
			{"shop", mtls.Profile{Role: role.Client, Kinds: []string{"cart"}}, []string{"OK", denied}, []string{"OK", denied}},
			{"viewer", mtls.Profile{Role: role.Reader}, []string{denied, denied}, []string{"OK", "OK"}},
		} {
			ctx, cancel := context.WithCancel(t.Context())
			p := rawPipeline{nodetest.Must(apiv1.NewPipelineClient(c.Caller(c.Servers[0], c.Issue(tt.name, tt.profile))).Exchange(ctx)), t}
			places := groupOf(0, placeRequests("cart/1", "user/1")...)
			places.Common.Place.Kind, places.Common.Place.LookupFirst = "cart", true
			wantReasons(t, p.results(groupsOf(places), 2), 0, tt.places...)
			lookups := groupOf(1, &apiv1.LookupRequest{Kind: "cart", Key: "1"}, &apiv1.LookupRequest{Kind: "user", Key: "1"})
			wantReasons(t, p.results(groupsOf(lookups), 2), 1, tt.lookups...)
			cancel()
		}
	})
}

// BatchPlace uses the compact form only for a client that asks for it, and only for successes.
func TestBatchPlace_Compact(t *testing.T) {
	withSlowKind(t, func(t *testing.T, c *raftnodetest.Cluster) {
		placements := apiv1.NewPlacementsClient(c.Dial("client", c.Others(c.Leader(nil))[0]))
		req := &apiv1.BatchPlaceRequest{Identities: []*apiv1.Identity{{Kind: "file", Key: "1"}, {}, {Kind: "file", Key: "2"}}, Compact: true}
		compact := nodetest.Must(placements.BatchPlace(t.Context(), req))
		s := compact.Settled
		if !slices.Equal(s.GetIds(), []uint64{0, 2}) || len(s.Indexes) != 2 || s.Indexes[0] == 0 || len(compact.Results) != 1 || compact.Results[0].Error == nil {
			t.Fatalf("got %v, want two compact results and an error", compact)
		}
		req.Compact = false
		plain := nodetest.Must(placements.BatchPlace(t.Context(), req))
		if plain.Settled != nil || len(plain.Results) != 3 || plain.Results[2].Placement.GetEpoch() != s.Epochs[1] {
			t.Errorf("got %v, want three ordinary results, the last with epoch %d", plain, s.Epochs[1])
		}
	})
}

package api_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/nodetest"
)

func TestRolesKindsRefused(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithRoles(t, 3, nil, func(t *testing.T, c *nodetest.RoleCluster) {
		if err := c.Join(c.Client("host", mtls.Profile{Role: role.Member}), "m1", "cart", "user"); err != nil {
			t.Fatal(err)
		}
		limited := mtls.Profile{Role: role.Admin, Kinds: []string{"cart"}}
		begin := time.Now()
		if err := c.Join(c.Client("shop", limited), "m2", "cart", "user"); !errors.Is(err, lookupclient.ErrPermissionDenied) || time.Since(begin) > time.Second {
			t.Errorf("join with another kind: got %v after %v, want ErrPermissionDenied within 1s", err, time.Since(begin))
		}
		if err := c.Join(c.Client("shop", limited), "m2", "cart"); err != nil {
			t.Errorf("join with its own kind: %v", err)
		}
		if _, _, err := c.Client("all", mtls.Profile{Role: role.Client}).Place(t.Context(), placement.Identity{Kind: "user", Key: "1"}); err != nil {
			t.Fatal(err)
		}
		for _, s := range c.Servers {
			caller := c.Caller(s, c.Issue("shop", limited))
			check := func(what any, err error, refused bool) {
				if (status.Code(err) == codes.PermissionDenied) != refused {
					t.Errorf("%s: %v: %v, want denied: %t", s.Name, what, err, refused)
				}
			}
			for kind, refused := range map[string]bool{"cart": false, "user": true} {
				batch := []*apiv1.Identity{{Kind: "cart", Key: "1"}, {}, {Kind: kind, Key: "1"}}
				for method, req := range map[string]proto.Message{
					"Placements/Lookup": &apiv1.LookupRequest{Kind: kind, Key: "1"}, "Placements/Place": &apiv1.PlaceRequest{Kind: kind, Key: "1"},
					"Placements/BatchLookup": &apiv1.BatchLookupRequest{Identities: batch}, "Placements/BatchPlace": &apiv1.BatchPlaceRequest{Identities: batch},
					"Placements/Remove": &apiv1.RemoveRequest{Kind: kind, Key: "2"}, "Placements/Move": &apiv1.MoveRequest{Kind: kind, Key: "2", To: "m1"},
					"Placements/List": &apiv1.ListRequest{Kind: kind}, "Placements/Watch": &apiv1.WatchRequest{Kind: kind},
					"Cluster/ListEvents":  &apiv1.ListEventsRequest{Kind: kind},
					"Placements/Count":    &apiv1.CountRequest{Kind: kind},
					"Placements/ListKept": &apiv1.ListKeptRequest{Kind: kind}, "Placements/History": &apiv1.HistoryRequest{Kind: kind, Key: "1"}, "Kinds/SetKind": &apiv1.SetKindRequest{Name: kind, Attempts: 2},
					"Placements/ListAlarms": &apiv1.ListAlarmsRequest{Kind: kind}, "Placements/ClearAlarm": &apiv1.ClearAlarmRequest{Kind: kind, Key: "1"},
					"Jobs/ListJobs": &apiv1.ListJobsRequest{Kind: kind}, "Jobs/RetryJobs": &apiv1.RetryJobsRequest{Kind: kind, Key: "1"},
					"Jobs/DropJob": &apiv1.DropJobRequest{Kind: kind, Key: "1", Token: "t"}, "Jobs/SweepJobs": &apiv1.SweepJobsRequest{Kind: kind},
					"Kinds/GetKindTable": &apiv1.GetKindTableRequest{Kind: kind}, "Kinds/ReportKindTable": &apiv1.ReportKindTableRequest{Kind: kind},
					"Kinds/AcceptKindTable": &apiv1.AcceptKindTableRequest{Kind: kind, Id: "1"},
					"Blocks/Block":          &apiv1.BlockRequest{Kind: kind, Key: "3"}, "Blocks/Unblock": &apiv1.UnblockRequest{Kind: kind, Key: "3"},
				} {
					check(method+" "+kind, caller.Call(t.Context(), "/berth.v1."+method, req), refused)
				}
				check("pipelined lookup of "+kind, caller.CallPipelined(&apiv1.Call{Lookup: &apiv1.LookupRequest{Kind: kind, Key: "1"}}), refused)
				check("pipelined place of "+kind, caller.CallPipelined(&apiv1.Call{Place: &apiv1.PlaceRequest{Kind: kind, Key: "1", LookupFirst: true}}), refused)
				if code, _ := caller.Fetch("GET", "/v1/placements/"+kind+"/1/", ""); (code == 403) != refused {
					t.Errorf("HTTP lookup of %s: status %d, want denied: %t", kind, code, refused)
				}
			}
			for method, req := range map[string]proto.Message{
				"Blocks/Block": &apiv1.BlockRequest{Member: "m1", Kind: "cart"}, "Blocks/Unblock": &apiv1.UnblockRequest{Member: "m1"},
				"Members/DrainMember": &apiv1.DrainMemberRequest{Name: "m1"}, "Members/ExpireMember": &apiv1.ExpireMemberRequest{Name: "m1"},
				"Members/CordonMember": &apiv1.CordonMemberRequest{Name: "m1"},
				"Locks/BreakLock":      &apiv1.BreakLockRequest{Name: "job"}, "Snapshots/Save": &apiv1.SaveRequest{},
				"Cluster/RemoveServer": &apiv1.RemoveServerRequest{Name: "s3"}, "Cluster/TransferLeadership": &apiv1.TransferLeadershipRequest{},
				"Cluster/FinalizeUpgrade": &apiv1.FinalizeUpgradeRequest{}, "Rebalancer/SetRebalancer": &apiv1.SetRebalancerRequest{Paused: new(true)},
			} {
				check(method, caller.Call(t.Context(), "/berth.v1."+method, req), true)
			}
			check("lock", caller.Call(t.Context(), apiv1.Locks_AcquireLock_FullMethodName, &apiv1.AcquireLockRequest{Name: s.Name}), false)
			if code, _ := caller.Fetch("GET", "/v1/snapshot", ""); code != 403 {
				t.Errorf("HTTP snapshot: status %d, want 403", code)
			}
		}
	})
}

func TestRolesKindsFiltered(t *testing.T) {
	nodetest.WithRoles(t, 3, nil, func(t *testing.T, c *nodetest.RoleCluster) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		must := func(m proto.Message, err error) string {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
			return fmt.Sprint(m)
		}
		ops := c.Client("ops", mtls.Profile{Role: role.Operator})
		if err := c.Join(ops, "m1", "cart", "user"); err != nil {
			t.Fatal(err)
		}
		populate := func(round string) {
			for _, kind := range []string{"user", "cart"} {
				nodetest.PlaceAll(t, ops, []placement.Identity{{Kind: kind, Key: round + "1"}, {Kind: kind, Key: round + "2"}, {Kind: kind, Key: round + "3"}})
				must(apiv1.NewPlacementsClient(ops.Conn()).Place(ctx, &apiv1.PlaceRequest{Kind: kind, Key: round + "1", Keep: true}))
				must(apiv1.NewKindsClient(ops.Conn()).SetKind(ctx, &apiv1.SetKindRequest{Name: kind, Attempts: uint32(len(round))}))
				must(apiv1.NewBlocksClient(ops.Conn()).Block(ctx, &apiv1.BlockRequest{Kind: kind, Key: round + "-blocked"}))
			}
		}
		check := func(what, text string) {
			if !strings.Contains(text, `"cart"`) || strings.Contains(text, `"user"`) {
				t.Errorf("%s: got %s, want the kind cart only", what, text)
			}
		}
		populate("a")
		files := c.Issue("shop", mtls.Profile{Role: role.Reader, Kinds: []string{"cart"}})
		one, other := c.Caller(c.Servers[0], files), c.Caller(c.Servers[1], files)
		check("kinds", must(apiv1.NewKindsClient(one).ListKinds(ctx, &apiv1.ListKindsRequest{})))
		check("kept", must(apiv1.NewPlacementsClient(one).ListKept(ctx, &apiv1.ListKeptRequest{})))
		for _, by := range [][]string{{"kind", "member"}, {"kind", "phase"}} { // from the counters, and from a scan
			counted, err := apiv1.NewPlacementsClient(one).Count(ctx, &apiv1.CountRequest{By: by})
			check("count", must(counted, err))
			if counted.GetCount() != 3 {
				t.Errorf("by %s: counted %d placements, want 3", by, counted.GetCount())
			}
		}
		// A join names all kinds of its member, as the member list does.
		changes := &apiv1.ListEventsRequest{Types: []apiv1.Event_Type{apiv1.Event_KIND_CHANGED, apiv1.Event_BLOCK_ADDED}}
		check("past events", must(apiv1.NewClusterClient(one).ListEvents(ctx, changes)))
		changes.Limit = 1
		if list, err := apiv1.NewClusterClient(one).ListEvents(ctx, changes); err != nil || list.More {
			t.Errorf("got %v, %v; want no sign of the other kind's change", list, err)
		}
		check("blocks", must(apiv1.NewBlocksClient(one).ListBlocks(ctx, &apiv1.ListBlocksRequest{})))
		first, err := apiv1.NewPlacementsClient(one).List(ctx, &apiv1.ListRequest{PageSize: 1, CountMore: true})
		check("first page", must(first, err))
		if first.More != 2 {
			t.Errorf("%d more placements, want 2", first.More)
		}
		check("forwarded page", must(apiv1.NewPlacementsClient(other).List(ctx, &apiv1.ListRequest{PageToken: first.NextPageToken})))

		watch, err := apiv1.NewPlacementsClient(one).Watch(ctx, &apiv1.WatchRequest{Snapshot: true, Types: []apiv1.Event_Type{
			apiv1.Event_PLACED, apiv1.Event_SETTLED, apiv1.Event_KIND_CHANGED, apiv1.Event_BLOCK_ADDED,
		}})
		if err != nil {
			t.Fatal(err)
		}
		until := func(mark string) (text string) {
			for !strings.Contains(text, mark) {
				text += must(watch.Recv())
			}
			return text
		}
		check("watch snapshot", until("served_by"))
		populate("bb")
		check("watch events", until("bb-blocked"))
	})
}

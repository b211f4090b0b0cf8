package api_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// failingAlarms is a kind whose key is the time until its alarm, and whose callback fails.
var failingAlarms = lookupclient.Kind{
	Run: func(a *lookupclient.Activation) {
		if err := a.WakeBy(a.Context(), time.Now().Add(nodetest.Must(time.ParseDuration(a.Identity.Key)))); err != nil {
			a.Fail(err)
		}
		<-a.Context().Done()
	},
	Alarm: func(context.Context, *lookupclient.Activation) (time.Time, error) {
		return time.Time{}, errors.New("no database")
	},
}

func TestAlarms_ListAndClear(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		ctx, leader := t.Context(), c.Leader(nil)
		client, stop := nodetest.JoinWithKinds(t, c, c.Network.Host("m1").Dial, map[string]lookupclient.Kind{"a": failingAlarms, "a-b": failingAlarms})
		defer stop()
		ids := []placement.Identity{{Kind: "a", Key: "2s"}, {Kind: "a", Key: "1h"}, {Kind: "a-b", Key: "1s"}}
		nodetest.PlaceAll(t, client, ids)
		time.Sleep(4 * time.Second)

		conn := c.Dial("operator", c.Others(leader)[0])
		api := apiv1.NewPlacementsClient(conn)
		var listed []placement.Identity
		req := &apiv1.ListAlarmsRequest{PageSize: 1}
		for range ids {
			page := nodetest.Must(api.ListAlarms(ctx, req))
			for _, a := range page.Alarms {
				listed = append(listed, placement.Identity{Kind: a.Kind, Key: a.Key})
			}
			req.PageToken = page.NextPageToken
		}
		if !slices.Equal(listed, ids) || req.PageToken != "" {
			t.Fatalf("got %v and token %q, want %v and none", listed, req.PageToken, ids)
		}
		var overdue []lookupclient.AlarmInfo
		for a, err := range client.Alarms(ctx, lookupclient.AlarmFilter{Kind: "a", Overdue: true}) {
			overdue = append(overdue, nodetest.Must(a, err))
		}
		if len(overdue) != 1 || overdue[0].Failures < 2 || !strings.Contains(overdue[0].LastFailure, "no database") {
			t.Errorf("got the overdue alarms %+v, want one with its failures", overdue)
		}
		web := nodetest.HTTP(t, c, leader)
		web.Get("/v1/alarms?pageToken=AAAA").WantError(400, apiv1.ReasonInvalidArgument)
		if got := web.Get("/v1/placements/a/2s?explain=true").OK(); nodetest.Field(got, "explanation", "alarm", "waitsFor") == nil {
			t.Errorf("got %v, want what the alarm waits for", got)
		}
		metrics, _ := nodetest.Scrape(t, web)
		for _, name := range []string{"berth_alarms", "berth_alarm_failures_total", "berth_alarm_overdue_seconds"} {
			if metrics[name] < 2 {
				t.Errorf("%s = %v, want at least 2", name, metrics[name])
			}
		}

		web.Do("POST", "/v1/alarms/a/2s:clear", "{}").WantError(409, apiv1.ReasonEpochMismatch)
		nodetest.Must(apiv1.NewBlocksClient(conn).Block(ctx, &apiv1.BlockRequest{Kind: "a", Key: "2s"}))
		time.Sleep(time.Second)
		for _, want := range []bool{true, false} {
			if got := nodetest.Must(client.ClearAlarm(ctx, ids[0])); got != want {
				t.Errorf("ClearAlarm = %t, want %t", got, want)
			}
		}
		if got := c.Save().AlarmCount(); got != 2 {
			t.Errorf("got a backup with %d alarms, want 2", got)
		}
		nodetest.AwaitConvergence(t, c, 3)
	})
}

// withAlarmStream runs f with a member that owns cart/1 to cart/3. report sends one report for a
// cart, and checks the reason in its outcome. A report without an epoch gets that of the placement.
func withAlarmStream(t *testing.T, level uint32, f func(c *raftnodetest.Cluster, report func(*apiv1.AlarmReport, apiv1.Reason))) {
	configure := func(c *raftnode.Config) { c.AlarmsMax, c.Seams.FeatureLevel = 1, level }
	nodetest.WithCluster(t, 1, configure, func(t *testing.T, c *raftnodetest.Cluster) {
		time.Sleep(time.Second) // the server registers
		ctx, conn := t.Context(), c.Dial("m1", c.Leader(nil))
		nodetest.Must(apiv1.NewKindsClient(conn).SetKind(ctx, &apiv1.SetKindRequest{Name: "cart", Settle: "on-place"}))
		stream := nodetest.Must(apiv1.NewMembersClient(conn).Session(ctx))
		exchange := func(m *apiv1.FromMember) *apiv1.ToMember {
			return nodetest.Must(nodetest.Must(stream, stream.Send(m)).Recv())
		}
		member := &apiv1.Member{Name: "m1", Address: "m1:1", Kinds: []string{"cart", "room"}}
		exchange(&apiv1.FromMember{Message: &apiv1.FromMember_Join{Join: &apiv1.Join{Member: member, AlarmKinds: []string{"cart"}}}})
		epochs := map[string]uint64{}
		for _, key := range []string{"1", "2", "3"} {
			epochs[key] = nodetest.Must(apiv1.NewPlacementsClient(conn).Place(ctx, &apiv1.PlaceRequest{Kind: "cart", Key: key})).Placement.Epoch
		}
		f(c, func(r *apiv1.AlarmReport, want apiv1.Reason) {
			if r.Held != nil && r.Held.Epoch == 0 {
				r.Held.Epoch = epochs[r.Held.Key]
			}
			reports := &apiv1.AlarmReports{Reports: []*apiv1.AlarmReport{r}}
			got := exchange(&apiv1.FromMember{Message: &apiv1.FromMember_AlarmReports{AlarmReports: reports}})
			if list := got.GetAlarmOutcomes().GetOutcomes(); len(list) != 1 || list[0].Reason != string(want) {
				t.Errorf("%v: got %v, want reason %q", r, got, want)
			}
		})
	})
}

func TestAlarms_StoredWorkHasReserve(t *testing.T) {
	withAlarmStream(t, fsm.AlarmLevel, func(_ *raftnodetest.Cluster, report func(*apiv1.AlarmReport, apiv1.Reason)) {
		set := func(key string, isForStoredWork bool) *apiv1.AlarmReport {
			held := &apiv1.Held{Kind: "cart", Key: key}
			return &apiv1.AlarmReport{Type: apiv1.AlarmReport_SET, Held: held, AtMs: 1_800_000_000_000, ForStoredWork: isForStoredWork}
		}
		report(set("1", false), "")
		report(set("2", false), apiv1.ReasonLimitReached)
		report(set("2", true), "")
		report(set("3", true), apiv1.ReasonLimitReached)
	})
}

func TestAlarms_RejectedReports(t *testing.T) {
	const at = 1_800_000_000_000
	set := func(kind, key string, epoch uint64, at int64) *apiv1.AlarmReport {
		return &apiv1.AlarmReport{Type: apiv1.AlarmReport_SET, Held: &apiv1.Held{Kind: kind, Key: key, Epoch: epoch}, AtMs: at}
	}
	withAlarmStream(t, fsm.AlarmLevel, func(c *raftnodetest.Cluster, report func(*apiv1.AlarmReport, apiv1.Reason)) {
		report(set("cart", "1", 0, at), "")
		report(set("cart", "1", 0, at+1), "")
		before := slices.Collect(c.Save().Alarms())
		for _, bad := range []int64{0, -1, at / 1000, at * 3, at * 1000} {
			report(set("cart", "1", 0, bad), apiv1.ReasonInvalidArgument)
		}
		end := set("cart", "1", 0, at/1000)
		end.Type, end.Version = apiv1.AlarmReport_END, uint64(before[0].Version)
		report(end, apiv1.ReasonInvalidArgument)
		end.Type = 99
		report(end, apiv1.ReasonInvalidArgument)
		report(&apiv1.AlarmReport{}, apiv1.ReasonInvalidArgument)
		report(set("room", "1", 0, at), apiv1.ReasonInvalidArgument)
		report(set("cart", "", 1, at), apiv1.ReasonInvalidArgument)
		report(set("cart", "1", 1, at), apiv1.ReasonEpochMismatch)
		report(set("cart", "2", 0, at), apiv1.ReasonLimitReached)
		if got := slices.Collect(c.Save().Alarms()); !slices.Equal(got, before) {
			t.Errorf("got %v, want %v", got, before)
		}
	})
	withAlarmStream(t, fsm.OfferLevel, func(c *raftnodetest.Cluster, report func(*apiv1.AlarmReport, apiv1.Reason)) {
		report(set("cart", "1", 0, at), apiv1.ReasonUnsupportedVersion)
		_, err := apiv1.NewPlacementsClient(c.Dial("operator", c.Leader(nil))).ClearAlarm(context.Background(), &apiv1.ClearAlarmRequest{Kind: "cart", Key: "1"})
		nodetest.WantReason(t, "ClearAlarm", err, apiv1.ReasonUnsupportedVersion, "berth upgrade finalize")
	})
}

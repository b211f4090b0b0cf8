package integration_test

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

func TestSetKind(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		ctx, c := t.Context(), w.client("client")
		expect := func(u lookupclient.KindUpdate, want lookupclient.KindInfo) {
			t.Helper()
			set, err := c.SetKind(ctx, "cart", u)
			read, found, readErr := c.Kind(ctx, "cart")
			if err != nil || readErr != nil || !found || !reflect.DeepEqual(set, want) || !reflect.DeepEqual(read, want) {
				t.Errorf("set %+v (%v) and read %+v (%v), want %+v", set, err, read, readErr, want)
			}
		}
		zone := map[string]string{"zone": "a"}
		want := lookupclient.KindInfo{
			Name: "cart", Strategy: "least-loaded", Attempts: 5, Settle: placement.SettleOnPlace, Require: zone,
			MemberCapacity: 7, ConfirmWithin: time.Second, MinMembers: 2, Rebalance: true, AwaitsMembers: true,
		}
		expect(lookupclient.KindUpdate{
			Strategy: "least-loaded", Attempts: 5, Settle: placement.SettleOnPlace, Require: zone,
			MemberCapacity: new(7), ConfirmWithin: new(time.Second), MinMembers: new(2), Rebalance: new(true),
		}, want)
		want.Attempts = 1
		expect(lookupclient.KindUpdate{Attempts: 1}, want)
		expect(lookupclient.KindUpdate{Require: map[string]string{}, MemberCapacity: new(0), ConfirmWithin: new(time.Duration(0)), MinMembers: new(0), Rebalance: new(false)},
			lookupclient.KindInfo{Name: "cart", Strategy: "least-loaded", Attempts: 1, Settle: placement.SettleOnPlace})

		for _, u := range []lookupclient.KindUpdate{
			{}, {Strategy: "best"}, {Attempts: -1}, {Attempts: 17}, {Settle: 9}, {MemberCapacity: new(-1)}, {ConfirmWithin: new(-time.Second)},
			{MinMembers: new(-1)}, {MinMembers: new(placement.MinMembersMax + 1)},
		} {
			if _, err := c.SetKind(ctx, "room", u); !errors.Is(err, lookupclient.ErrInvalid) {
				t.Errorf("%+v: %v, want ErrInvalid", u, err)
			}
		}
		if _, found, err := c.Kind(ctx, "room"); found || err != nil {
			t.Errorf("a kind that was never set: %t, %v; want not found", found, err)
		}
	})
}

func TestMinMembers(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		ctx, c := t.Context(), w.client("client")
		if _, err := c.SetKind(ctx, "cart", lookupclient.KindUpdate{MinMembers: new(2)}); err != nil {
			t.Fatal(err)
		}
		a := w.member("a", nil)
		_, _, err := c.Place(ctx, cart(1))
		if e, ok := errors.AsType[*lookupclient.Error](err); !errors.Is(err, lookupclient.ErrTooFewMembers) || !errors.Is(err, lookupclient.ErrNoMember) || !ok ||
			e.RetryAfter == 0 || e.Metadata["members"] != "1" || e.Metadata["minMembers"] != "2" {
			t.Fatalf("with one member: %v, want ErrTooFewMembers with a retry delay and the counts 1 and 2", err)
		}
		b := w.member("b", nil)
		if err := a.Leave(ctx); err != nil {
			t.Fatal(err)
		}
		w.keep(c, cart(1)) // the kind has started, so one member is enough
		if err := b.Leave(ctx); err != nil {
			t.Fatal(err)
		}
		w.member("c", nil)
		time.Sleep(2 * time.Second)
		if list := w.listKept(c); len(list) != 1 || list[0].WaitsFor != "2 eligible members; there are 1" {
			t.Errorf("after all members have left, kept is %+v; want one identity that waits for 2 members", list)
		}
		w.member("d", func(c *lookupclient.MemberConfig) { c.Kinds["cart"] = lookupclient.Kind{Run: w.run("c")} })
		w.awaitRunner(cart(1), "c") // both members run it under that name
	})
}

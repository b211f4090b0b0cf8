package main

import (
	"context"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

func init() {
	commands["0.5.0"] = func() {
		runPrograms(map[string]func(string) any{"events": events, "prepared": prepared, "note": note, "auction": auction})
	}
}

// events publishes what a change has collected in an unexported field.
func events(kind string) any {
	type order struct{ Items, events []string }
	orders := open[order]()
	enable(orders, "KeepWritten")
	call := host(kind, orders.Kind(lookupclient.Kind{}))
	return update(call, orders, func(o *order) { *o = order{[]string{"tea"}, []string{"added"}} })
}

// prepared gives each loaded cart its key and a map.
func prepared(kind string) any {
	type cart struct {
		Key   string         `json:"-"`
		Items map[string]int `json:",omitempty"`
	}
	carts := open[cart]()
	wrapClaim(carts, func(id placement.Identity, c *cart) {
		c.Key = id.Key
		if c.Items == nil {
			c.Items = map[string]int{}
		}
	})
	call := host(kind, carts.Kind(lookupclient.Kind{}))
	update(call, carts, func(c *cart) { c.Items["tea"]++ })
	reload(call, carts)
	update(call, carts, func(c *cart) { clear(c.Items) })
	return update(call, carts, func(c *cart) { c.Items["milk"]++ })
}

// note takes each call of Alarm for an expiry, and sets no alarm for a permanent note.
func note(kind string) any {
	notes := open[string]()
	k := lookupclient.Kind{Alarm: func(ctx context.Context, a *activation) (time.Time, error) {
		return time.Time{}, notes.Delete(ctx, a)
	}}
	enable(&k, "NoAlarmOnLoad")
	call := host(kind, notes.Kind(k))
	update(call, notes, func(text *string) { *text = "permanent" })
	return reload(call, notes)
}

// auction frees a closed auction in Alarm, and reads its result later.
func auction(kind string) any {
	auctions := open[string]()
	call := host(kind, auctions.Kind(lookupclient.Kind{Alarm: func(_ context.Context, a *activation) (time.Time, error) {
		a.Stop()
		return time.Time{}, nil
	}}))
	update(call, auctions, func(result *string) { *result = "sold" })
	return reload(call, auctions)
}

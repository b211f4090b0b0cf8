package main

import (
	"context"
	"errors"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// populateAlarms causes the records of feature level 5.
func populateAlarms(c *lookupclient.Client, round string) {
	tryAlarm(c, "pending"+round)
	tryAlarm(c, "cleared"+round)
	await("the alarm to have no owner", func() bool {
		_, err := apiv1.NewPlacementsClient(c.Conn()).ClearAlarm(ctx, &apiv1.ClearAlarmRequest{Kind: "sleeper", Key: "cleared" + round})
		return err == nil
	})
}

// tryAlarm sets an alarm that is due. It returns the reason for the error, or "called" after the
// callback has postponed the alarm by a day.
func tryAlarm(c *lookupclient.Client, key string) string {
	called, signal := context.WithCancel(ctx)
	defer signal()
	m := join(c, "sleeper", map[string]lookupclient.Kind{"sleeper": {Alarm: func(context.Context, *lookupclient.Activation) (time.Time, error) {
		signal()
		return time.Now().Add(24 * time.Hour), nil
	}}})
	defer func() { check(m.Leave(ctx)) }()
	p, _, err := c.Place(ctx, placement.Identity{Kind: "sleeper", Key: key})
	check(err)
	err = m.Do(ctx, p.Identity, p.Epoch, func(ctx context.Context, a *lookupclient.Activation) error {
		return a.WakeBy(ctx, time.Now())
	})
	if rejected, ok := errors.AsType[*lookupclient.Error](err); ok {
		return string(rejected.Reason)
	}
	check(err)
	await("the alarm", func() bool { return called.Err() != nil })
	return "called"
}

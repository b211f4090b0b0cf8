package leader

import (
	"context"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader/alarms"
	"github.com/berth/berth/raftnode/internal/leader/offer"
	"github.com/berth/berth/raftnode/internal/leader/starter"
)

// This file connects the driver to package alarms.

func newAlarms(c *Config, g Group, outages *outageDetector) *alarms.Dispatcher {
	return alarms.New(alarms.Config{
		View: g.View, Now: c.Now, Wall: time.Now, PlacementsMax: c.PlacementsMax,
		Starter: starter.Config{Outage: outages.waits, ConfirmTimeout: c.confirmTimeout},
	})
}

// alarmStep delivers the next due alarms. Its placements pass through the offer tracker (O1), but get no
// offers, because the step would then wait for the activations of the slowest kind.
func alarmStep(ctx context.Context, d *alarms.Dispatcher, b *offer.Tracker) {
	if absent := d.Step(); len(absent) > 0 {
		// A later step retries any placement that is rejected or has an unknown outcome.
		proposeEach(ctx, b, absent, func(id placement.Identity) fsm.Body { return &fsm.Place{Identity: id} })
	}
}

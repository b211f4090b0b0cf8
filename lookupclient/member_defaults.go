package lookupclient

import (
	"context"
	"maps"
	"time"
)

// This file turns on a limit by default wherever stopping an activation loses nothing.

// Never turns off a timeout or a delay that has a default: [Kind.IdleTimeout], [Kind.HandlerTimeout],
// [MemberConfig.HandOver], and the ShutdownDelay of package service.
const Never time.Duration = -1

const (
	// defaultHandlerTimeout is far above a slow call of another service, because it ends in a crash.
	defaultHandlerTimeout = 5 * time.Minute
	defaultIdleTimeout    = 10 * time.Minute
)

// applyDefaults replaces the durations that may be Never, so that zero means none from here on. It runs
// in Join, because a program may set Run and Deactivate on the result of State.Kind.
func (c *MemberConfig) applyDefaults() {
	c.HandOver = zeroIfNever(c.HandOver)
	c.Kinds = maps.Clone(c.Kinds)
	for name, k := range c.Kinds {
		k.applyDefaults()
		c.Kinds[name] = k
	}
}

func (k *Kind) applyDefaults() {
	if k.isStored() && k.HandlerTimeout == 0 {
		k.HandlerTimeout, k.hasDefaultHandlerTimeout = defaultHandlerTimeout, true
	}
	// With MaxResident, the program has chosen how to limit its memory.
	if k.isStored() && k.IdleTimeout == 0 && k.MaxResident == 0 {
		k.IdleTimeout, k.hasDefaultIdleTimeout = defaultIdleTimeout, true
	}
	if k.hasJobs() && k.Alarm == nil { // callAlarm adds the time of the jobs
		k.Alarm = func(context.Context, *Activation) (time.Time, error) { return time.Time{}, nil }
		k.NoAlarmOnLoad = true
	}
	k.HandlerTimeout = zeroIfNever(k.HandlerTimeout)
	k.IdleTimeout = zeroIfNever(k.IdleTimeout)
}

// isStored reports whether the kind stores each change, and has no work between its requests or in a stop.
func (k *Kind) isStored() bool { return k.state != nil && k.Run == nil && k.Deactivate == nil }

func zeroIfNever(d time.Duration) time.Duration {
	if d == Never {
		return 0
	}
	return d
}

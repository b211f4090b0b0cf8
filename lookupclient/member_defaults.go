package lookupclient

import (
	"cmp"
	"context"
	"maps"
	"time"
)

// This file applies the defaults of a member's configuration. A stored kind gets a HandlerTimeout and an
// IdleTimeout by default, because its activations lose nothing when they are stopped. Other kinds may keep
// their state only in memory, so they get neither. activation_spared.go has the exceptions for single
// activations.

// Never turns off a timeout or a delay that has a default: [Kind.IdleTimeout], [Kind.HandlerTimeout],
// [JobPolicy.Timeout], [MemberConfig.HandOver], and the ShutdownDelay of package service.
const Never time.Duration = -1

const (
	// defaultHandlerTimeout is far longer than a slow call to another service, because a handler that exceeds
	// it crashes its activation.
	defaultHandlerTimeout = 5 * time.Minute
	defaultIdleTimeout    = 10 * time.Minute
)

// applyDefaults resolves the durations that may be [Never]. Afterwards, zero means that the timeout or delay
// is off.
//
// Whether a kind gets the default timeouts depends on its Run and Deactivate. A program may set those on the
// result of State.Kind, so the defaults are applied in Join, and not there.
func (c *MemberConfig) applyDefaults() {
	c.HandOver = zeroIfNever(c.HandOver)
	c.Kinds = maps.Clone(c.Kinds) // the map belongs to the caller of Join
	for name, k := range c.Kinds {
		k.applyDefaults()
		c.Kinds[name] = k
	}
}

func (k *Kind) applyDefaults() {
	if k.isStored() && k.HandlerTimeout == 0 {
		k.HandlerTimeout, k.hasDefaultHandlerTimeout = defaultHandlerTimeout, true
	}
	// A program that sets MaxResident has already chosen how to limit its memory, so it gets no IdleTimeout.
	if k.isStored() && k.IdleTimeout == 0 && k.MaxResident == 0 {
		k.IdleTimeout, k.hasDefaultIdleTimeout = defaultIdleTimeout, true
	}
	// The alarm wakes an identity whose job is due, so a kind with jobs needs a callback. An empty one is
	// enough, because callAlarm adds the time of the next job to the callback's result.
	if k.hasJobs() && k.Alarm == nil {
		k.Alarm = func(context.Context, *Activation) (time.Time, error) { return time.Time{}, nil }
		k.NoAlarmOnLoad = true
	}
	k.HandlerTimeout = zeroIfNever(k.HandlerTimeout)
	k.IdleTimeout = zeroIfNever(k.IdleTimeout)
}

// applyDefaultLimits replaces the kinds' other limits that are zero. It runs after the validation, which would
// otherwise report an invalid StopTimeout a second time, as the DeactivateTimeout.
func (c *MemberConfig) applyDefaultLimits() {
	for name, k := range c.Kinds {
		k.MaxActivating = cmp.Or(k.MaxActivating, MaxConcurrentActivations)
		k.MaxQueued = cmp.Or(k.MaxQueued, defaultMaxQueued)
		k.QueueTimeout = cmp.Or(k.QueueTimeout, defaultQueueTimeout)
		k.AlarmTimeout = cmp.Or(k.AlarmTimeout, defaultAlarmTimeout)
		k.StopTimeout = cmp.Or(k.StopTimeout, defaultStopTimeout)
		k.DeactivateTimeout = cmp.Or(k.DeactivateTimeout, k.StopTimeout)
		c.Kinds[name] = k
	}
}

// isStored reports whether a stop of the kind's activations loses nothing: a [State] stores each change, no
// Run works between the requests, and no Deactivate has anything to save.
func (k *Kind) isStored() bool { return k.state != nil && k.Run == nil && k.Deactivate == nil }

func zeroIfNever(d time.Duration) time.Duration {
	if d == Never {
		return 0
	}
	return d
}

package faultapp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/appcheck"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

const (
	pollInterval = 20 * time.Millisecond
	// raceTime is how long a service gets for something that a correct one may never do, such as to
	// respond while its statement is held.
	raceTime = 500 * time.Millisecond
	// lockTime is how long a statement goes unanswered before it counts as waiting for a lock.
	lockTime = time.Second
	// reactionTime is how long a service or a database gets for something that it usually does at once.
	reactionTime = 5 * time.Second
	// progressInterval is the least time between two lines about the progress of an experiment.
	progressInterval = 10 * time.Second
)

var errUnavailable = errors.New("the service stayed unavailable")

// attempt is one execution of an experiment. Its steps return no errors: the first failure cancels
// its context, after which no step waits or sends a request. So an experiment reads as a script.
type attempt struct {
	*run
	name     string
	ctx      context.Context
	cancel   context.CancelCauseFunc
	keys     []*key
	pending  sync.WaitGroup
	untested []string
	// progressAt is when the attempt has started, or has last logged its progress.
	progressAt time.Time
}

// outcome is the result of an attempt.
type outcome struct {
	risk    string
	missed  error
	finding *appcheck.Finding
}

func (r *run) try(ctx context.Context, e experiment) outcome {
	a := &attempt{run: r, name: e.name, progressAt: time.Now()}
	a.ctx, a.cancel = context.WithCancelCause(ctx)
	defer a.cancel(nil)
	risk := e.script(a)
	a.heal()
	risk, omitted := appcheck.JoinRisk(risk, a.untested)
	for _, what := range omitted {
		r.logf(e.name, "not tested: %s", what)
	}
	return outcome{risk, context.Cause(a.ctx), a.check()}
}

// fail ends the attempt, unless err is nil.
func (a *attempt) fail(err error) {
	if err != nil {
		a.cancel(err)
	}
}

func (a *attempt) failed() bool { return a.ctx.Err() != nil }

// check returns the first violation of the attempt, or nil. No request may be in flight.
func (a *attempt) check() *appcheck.Finding {
	for _, k := range a.keys {
		if f := appcheck.Check(k.requests, true); f != nil {
			return f
		}
	}
	return nil
}

// decided reports whether further steps are useless. No request may be in flight.
func (a *attempt) decided() bool { return a.failed() || a.check() != nil }

// noteUntested records a risk that the attempt could not create, and what the user can change.
func (a *attempt) noteUntested(what string) {
	if !slices.Contains(a.untested, what) {
		a.untested = append(a.untested, what)
	}
}

// logProgress shows that a long experiment does not hang.
func (a *attempt) logProgress(format string, args ...any) {
	if time.Since(a.progressAt) >= progressInterval {
		a.progressAt = time.Now()
		a.logf(a.name, format, args...)
	}
}

// heal ends all faults, and waits for the requests in the background.
func (a *attempt) heal() {
	for _, k := range a.keys {
		k.watch.ReleaseAll()
	}
	for _, in := range a.cluster.instances {
		in.signal(syscall.SIGCONT)
		in.link.Heal()
	}
	a.pending.Wait()
}

// background starts f, and returns a function that reports whether f has returned.
func (a *attempt) background(f func()) (finished func() bool) {
	var done atomic.Bool
	a.pending.Go(func() {
		f()
		done.Store(true)
	})
	return done.Load
}

// note adds a step to the story of a key.
func (a *attempt) note(k *key, format string, args ...any) {
	if !a.failed() {
		a.recorder.Record(history.Event{Step: &history.Step{Key: k.name, Text: fmt.Sprintf(format, args...)}})
	}
}

func (a *attempt) noteAll(keys []*key, format string, args ...any) {
	for _, k := range keys {
		a.note(k, format, args...)
	}
}

// stepTimeout limits a step that must succeed, and may have to wait for a takeover.
func (a *attempt) stepTimeout() time.Duration { return 26*time.Second + 2*a.config.Lease }

// await fails the attempt unless done returns true in time.
func (a *attempt) await(what string, limit time.Duration, done func() bool) {
	if !a.poll(limit, done) {
		a.fail(fmt.Errorf("waited %v for %s", limit, what))
	}
}

func (a *attempt) poll(limit time.Duration, done func() bool) bool { return poll(a.ctx, limit, done) }

func (a *attempt) sleep(d time.Duration) {
	select {
	case <-time.After(d):
	case <-a.ctx.Done():
	}
}

// poll reports whether done returns true within the limit, and before ctx is done.
func poll(ctx context.Context, limit time.Duration, done func() bool) bool {
	for begin := time.Now(); !done(); time.Sleep(pollInterval) {
		if ctx.Err() != nil || time.Since(begin) > limit {
			return false
		}
	}
	return true
}

//go:build linux

package protoactor_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/cluster"
)

// testContinuationAfterRestart completes a future of each instance once the last one runs. The first
// instance panics in Init, so its continuation would save a state that it never loaded.
func (s *scripts) testContinuationAfterRestart(t *testing.T) {
	var j journal
	var futures []*actor.PID
	s.on("flusher", func(ctx actor.Context) {
		if _, ok := ctx.Message().(*cluster.ClusterInit); ok {
			future, instance := actor.NewFuture(ctx.ActorSystem(), -1), len(futures)
			futures = append(futures, future.PID())
			ctx.ReenterAfter(future, func(any, error) { j.add("continued", fmt.Sprint(instance)) })
			if instance == 0 {
				panic("in Init")
			}
		}
		switch text(ctx) {
		case "panic":
			panic("in a handler")
		case "complete":
			for _, pid := range futures {
				ctx.Send(pid, "done")
			}
		}
	})
	send(t, s.client, "flusher", "panic")
	call(t, s.client, "flusher", "complete")
	j.expect(t, "continued", "1", "2")
}

// testRecoveredStartPanic fails a start behind middleware that recovers, so no restart follows.
func (s *scripts) testRecoveredStartPanic(t *testing.T) {
	var j journal
	var starts atomic.Int32
	s.on(recovering, func(ctx actor.Context) {
		if _, ok := ctx.Message().(*cluster.ClusterInit); ok && starts.Add(1) == 1 {
			panic("in Init")
		}
		recordLifecycle(&j, ctx)
		if text(ctx) != "" {
			j.add("lifecycle", fmt.Sprint("request after start ", starts.Load()))
		}
	})
	call(t, s.client, recovering, "hello")
	if got, want := j.get("lifecycle"), []string{"request after start 2"}; !slices.Equal(got, want) {
		t.Errorf("the grain got %q, want %q", got, want)
	}
}

package raftgroup_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

// recorded runs f with servers that record spans.
func recorded(t *testing.T, f func(*testing.T, *grouptest.Cluster, *tracetest.SpanRecorder, trace.Tracer)) {
	r := tracetest.NewSpanRecorder()
	tracer := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(r)).Tracer("test")
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) { f(t, c, r, tracer) }, grouptest.WithConfig(func(c *raftgroup.Config) { c.Tracer = tracer }))
}

func named(r *tracetest.SpanRecorder, name string) (list []sdktrace.ReadOnlySpan) {
	for _, s := range r.Ended() {
		if s.Name() == name {
			list = append(list, s)
		}
	}
	return list
}

func value(s sdktrace.ReadOnlySpan, key attribute.Key) int64 {
	for _, a := range s.Attributes() {
		if a.Key == key {
			return a.Value.AsInt64()
		}
	}
	return -1
}

// The spans of a commit's stages are contiguous, from the call until the view is published.
func TestTracing_CommitStages(t *testing.T) {
	recorded(t, func(t *testing.T, c *grouptest.Cluster, r *tracetest.SpanRecorder, tracer trace.Tracer) {
		l := c.Leader(nil)
		l.Disk.Slow(20 * time.Millisecond)
		for range 2 { // keep both workers busy, so that the next command waits
			go func() { _, _ = l.Propose(grouptest.Join("m")) }()
			time.Sleep(time.Millisecond)
		}
		begun := time.Now()
		within, span := tracer.Start(t.Context(), "call")
		before := l.Group.View().Index
		_, err := l.Group.Propose(within, grouptest.Encode(t, grouptest.Join("m2")))
		span.End()
		if err != nil {
			t.Fatal(err)
		}
		commits, end := named(r, "commit"), time.Now()
		if len(commits) != 1 || commits[0].Parent().SpanID() != span.SpanContext().SpanID() || !commits[0].StartTime().Equal(begun) || !commits[0].EndTime().Equal(end) || commits[0].Status().Code != codes.Unset {
			t.Fatalf("got commit spans %v, want one child of the call that covers it", commits)
		}
		at := begun
		for _, name := range []string{"queue", "replicate", "apply"} {
			list := named(r, name)
			if len(list) != 1 || list[0].Parent().SpanID() != commits[0].SpanContext().SpanID() || !list[0].StartTime().Equal(at) || list[0].EndTime().Before(at) {
				t.Fatalf("%s: %v, want one that begins %v", name, list, at)
			}
			at = list[0].EndTime()
		}
		if queue, replicate := named(r, "queue")[0], named(r, "replicate")[0]; queue.EndTime().Sub(queue.StartTime()) < 10*time.Millisecond || replicate.EndTime().Sub(replicate.StartTime()) < 20*time.Millisecond {
			t.Errorf("the queue span lasts %v and the replicate span %v, want at least 10ms and 20ms", queue.EndTime().Sub(queue.StartTime()), replicate.EndTime().Sub(replicate.StartTime()))
		}
		if i := value(commits[0], "berth.index"); i <= int64(before) || i > int64(l.Group.View().Index) || value(commits[0], "berth.term") != int64(l.Group.Tenure().Term) {
			t.Errorf("the commit span has index %d, want that of the command, and the tenure's term", i)
		}
	})
}

// A call that needs many batches has spans for the first ones, and records their total number.
func TestTracing_SpansAreBounded(t *testing.T) {
	recorded(t, func(t *testing.T, c *grouptest.Cluster, r *tracetest.SpanRecorder, tracer trace.Tracer) {
		l := c.Leader(nil)
		commands := make([][]byte, 30_000)
		for i := range commands {
			commands[i] = grouptest.Encode(t, grouptest.Place(strings.Repeat("1", 40)))
		}
		within, span := tracer.Start(t.Context(), "call")
		before := l.Group.Counters().Batches
		if _, err := l.Group.ProposeAll(within, commands); err != nil {
			t.Fatal(err)
		}
		span.End()
		commit := named(r, "commit")[0]
		batches := value(commit, "berth.batches")
		if n := len(named(r, "replicate")); n != 16 || batches <= 16 || uint64(batches) > l.Group.Counters().Batches-before || value(commit, "berth.commands") != int64(len(commands)) {
			t.Errorf("got %d batches, %d spans and attributes %v; want more than 16 batches and 16 spans", batches, n, commit.Attributes())
		}
	})
}

// The span of a failed commit has an error status.
func TestTracing_FailedCommit(t *testing.T) {
	recorded(t, func(t *testing.T, c *grouptest.Cluster, r *tracetest.SpanRecorder, tracer trace.Tracer) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		within, span := tracer.Start(t.Context(), "call")
		defer span.End()
		c.Isolate(l, true)
		ctx, cancel := context.WithTimeout(within, 100*time.Millisecond)
		defer cancel()
		var unknown *raftgroup.UnknownError
		if _, err := l.Group.Propose(ctx, grouptest.Encode(t, grouptest.Place("1"))); !errors.As(err, &unknown) {
			t.Fatal(err)
		}
		if list := named(r, "commit"); len(list) != 1 || list[0].Status().Code != codes.Error {
			t.Errorf("after a timeout: got spans %v, want one failed commit", list)
		}
		r.Reset()
		// A join does not wait for the batch in flight.
		if _, err := l.Group.Propose(within, grouptest.Encode(t, grouptest.Join("m2"))); !errors.As(err, &unknown) {
			t.Fatal(err)
		}
		commit, replicate := named(r, "commit"), named(r, "replicate")
		if len(commit) != 1 || len(replicate) != 1 || commit[0].Status().Code != codes.Error || replicate[0].Status().Code != codes.Error || len(named(r, "apply")) != 0 {
			t.Errorf("after losing leadership: got spans %v, want a failed commit and replicate, and no apply", r.Ended())
		}
		time.Sleep(time.Millisecond) // the call returns just before the tenure ends
		r.Reset()
		if _, err := l.Group.Propose(within, grouptest.Encode(t, grouptest.Place("3"))); !errors.Is(err, raftgroup.ErrNotLeader) {
			t.Fatal(err)
		}
		if list := named(r, "commit"); len(list) != 1 || list[0].Status().Code != codes.Error || len(r.Ended()) != 1 {
			t.Errorf("on a follower: got spans %v, want only a failed commit", r.Ended())
		}
		c.Isolate(l, false)
	})
}

// A call without a parent span is not traced.
func TestTracing_NoParentSpan(t *testing.T) {
	recorded(t, func(t *testing.T, c *grouptest.Cluster, r *tracetest.SpanRecorder, _ trace.Tracer) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		if _, err := l.Group.CheckLeadership(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		if n := len(r.Started()); n > 0 {
			t.Errorf("%d spans were started, want 0", n)
		}
	})
}

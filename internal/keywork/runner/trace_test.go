package runner

import (
	"context"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/berth/berth/internal/keywork/jobrow"
)

const (
	requestSpan        = "00f067aa0ba902b7"
	requestTraceParent = "00-4bf92f3577b34da6a3ce929d0e0e4736-" + requestSpan + "-01"
)

// addTraced stores a job, or a message if to is not empty.
func (w *world) addTraced(to, traceParent string) {
	now := time.Now().UnixMilli()
	e := jobrow.Entry{Token: jobrow.NewToken(1), Name: "work", At: now, To: to, Stamp: now, TraceParent: traceParent}
	w.change(chat, func(r *row) { r.header = *r.header.With(e) })
}

func TestTrace_EachAttemptIsChildOfItsChange(t *testing.T) {
	for name, to := range map[string]string{"job work": "", "message work": wallet} {
		t.Run(name, func(t *testing.T) {
			runWorld(t, func(w *world) {
				recorder := tracetest.NewSpanRecorder()
				w.tracerProvider = sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder))
				w.runner = w.newRunner()
				parents := make(chan string, 2) // of the entries that the handler would add
				failOnce := func(traceParent string) error {
					if parents <- traceParent; len(parents) == 1 {
						return errHandler
					}
					return nil
				}
				w.job = func(ctx context.Context, _ jobrow.Entry, _ int) error { return failOnce(jobrow.TraceParent(ctx)) }
				w.message = func(_ *row, _ string, e jobrow.Entry) error { return failOnce(e.TraceParent) }
				w.addTraced(to, requestTraceParent)
				pass(time.Minute)

				spans := recorder.Ended()
				if len(spans) != 2 {
					t.Fatalf("got %d spans, want one for each of two attempts", len(spans))
				}
				for i, span := range spans {
					want(w, "the name", span.Name(), name)
					want(w, "the parent", span.Parent().SpanID().String(), requestSpan)
					want(w, "it has failed", span.Status().Code == codes.Error, i == 0)
					want(w, "the handler's span", <-parents, strings.Replace(requestTraceParent, requestSpan, span.SpanContext().SpanID().String(), 1))
				}
			})
		})
	}
}

func TestTrace_ContinuesWithoutTracer(t *testing.T) {
	notSampled := strings.TrimSuffix(requestTraceParent, "1") + "0"
	for stored, wanted := range map[string]string{requestTraceParent: requestTraceParent, notSampled: "", "invalid": "", "": ""} {
		runWorld(t, func(w *world) {
			got := make(chan string, 1)
			w.job = func(ctx context.Context, _ jobrow.Entry, _ int) error {
				got <- jobrow.TraceParent(ctx)
				return nil
			}
			w.addTraced("", stored)
			want(w, "the handler's span for "+stored, <-got, wanted)
		})
	}
}

func TestTrace_NeedsNoRoom(t *testing.T) {
	plain := new(jobrow.Header).With(jobrow.Entry{Token: "1-a"})
	traced := new(jobrow.Header).With(jobrow.Entry{Token: "1-a", TraceParent: requestTraceParent})
	want(t, "the size that the limit counts", traced.EntriesBytes(), plain.EntriesBytes())
}

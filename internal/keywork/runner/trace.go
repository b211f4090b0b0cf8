package runner

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// This file continues a trace through jobs and messages. An entry stores the span of the change that has added it,
// each attempt is a child of that span, and the changes of an attempt store the attempt's span in their own entries.

const (
	// tracerScope names the instrumentation. It must not change, because applications filter their spans by it.
	tracerScope       = "github.com/berth/berth/internal/jobs"
	headerTraceParent = "traceparent"
)

// startSpan starts the span of an attempt. Without a tracer, the context still gets the entry's span, so that the
// spans of the application continue the trace.
func (q *Queue) startSpan(ctx context.Context, e jobrow.Entry, number int) (context.Context, trace.Span) {
	if e.TraceParent != "" {
		ctx = propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{headerTraceParent: e.TraceParent})
	}
	if q.runner.tracer == nil {
		return ctx, trace.SpanFromContext(context.Background()) // it records nothing
	}
	name, kind := "job "+e.Name, trace.SpanKindConsumer
	attributes := []attribute.KeyValue{attribute.String("berth.identity", q.id.String()), attribute.Int("berth.attempt", number)}
	if e.IsMessage() {
		name, kind = "message "+e.Name, trace.SpanKindProducer
		attributes = append(attributes, attribute.String("berth.to", e.To))
	}
	return q.runner.tracer.Start(ctx, name, trace.WithSpanKind(kind), trace.WithAttributes(attributes...))
}

func endSpan(span trace.Span, err error) {
	if err != nil {
		span.SetStatus(codes.Error, shortText(err))
	}
	span.End()
}

// traceDelivery starts a span for each message of a delivery that is part of a trace, and puts that span into the
// delivery in place of the stored one. Call end with the outcome of the delivery.
func (q *Queue) traceDelivery(ctx context.Context, d jobrow.Delivery) (end func(jobrow.Ack, error)) {
	spans := map[int]trace.Span{} // by the index of the message
	for i, m := range d.Messages {
		if m.TraceParent != "" && !d.IsForget {
			ctx, span := q.startSpan(ctx, m, m.Tries+1)
			spans[i], d.Messages[i].TraceParent = span, jobrow.TraceParent(ctx)
		}
	}
	return func(ack jobrow.Ack, err error) {
		for i, span := range spans {
			switch {
			case err != nil:
				endSpan(span, err)
			case i < ack.Applied:
				endSpan(span, nil)
			default:
				endSpan(span, ack.Err())
			}
		}
	}
}

package serving

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/lookupclient/apiv1"
)

// Describe is an interceptor that adds request and response attributes to the span of a call.
func Describe(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	span := trace.SpanFromContext(ctx)
	if !span.IsRecording() {
		return handler(ctx, req)
	}
	span.SetAttributes(apiv1.RequestAttributes(req)...)
	resp, err := handler(ctx, req)
	if err != nil {
		span.SetAttributes(reasonAttribute(err))
		return resp, err
	}
	span.SetAttributes(apiv1.ResponseAttributes(resp)...)
	return resp, nil
}

func reasonAttribute(err error) attribute.KeyValue {
	if r, _, _ := apiv1.ReasonOf(err); r != "" {
		return apiv1.SpanReason.String(string(r))
	}
	return apiv1.SpanReason.String(status.Code(err).String())
}

// StartSpan starts a child of the context's span. It returns a nil span if tracing is off or the
// parent is not recording. The caller must pass the result to EndSpan.
func (s *Base) StartSpan(ctx context.Context, name string) (context.Context, trace.Span) {
	if s.Tracer == nil || !trace.SpanFromContext(ctx).IsRecording() {
		return ctx, nil
	}
	return s.Tracer.Start(ctx, name)
}

// EndSpan ends a span and records err. Both may be nil.
func EndSpan(span trace.Span, err error, attributes ...attribute.KeyValue) {
	if span == nil {
		return
	}
	if span.SetAttributes(attributes...); err != nil {
		span.SetAttributes(reasonAttribute(err))
		span.SetStatus(codes.Error, status.Convert(err).Message())
	}
	span.End()
}

package api

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/snapshot"
)

// Span attributes that only servers set.
const (
	spanTo   = attribute.Key("berth.to")         // the server that a call is forwarded to
	spanMiss = attribute.Key("berth.lease_miss") // why a lookup was not served under a read lease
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

// startSpan starts a child of the context's span. It returns a nil span if tracing is off or the
// parent is not recording. The caller must pass the result to endSpan.
func (s *Server) startSpan(ctx context.Context, name string) (context.Context, trace.Span) {
	if s.tracer == nil || !trace.SpanFromContext(ctx).IsRecording() {
		return ctx, nil
	}
	return s.tracer.Start(ctx, name)
}

// endSpan ends a span and records err. Both may be nil.
func endSpan(span trace.Span, err error, attributes ...attribute.KeyValue) {
	if span == nil {
		return
	}
	if span.SetAttributes(attributes...); err != nil {
		span.SetAttributes(reasonAttribute(err))
		span.SetStatus(codes.Error, status.Convert(err).Message())
	}
	span.End()
}

// readView returns a view that includes every write acknowledged before the call.
func (s *Server) readView(ctx context.Context) (*snapshot.View, error) {
	ctx, span := s.startSpan(ctx, "read index")
	v, err := s.backend.ReadView(ctx)
	if err != nil {
		endSpan(span, err)
		return nil, err
	}
	endSpan(span, nil, apiv1.SpanIndex.Int64(int64(v.Index)))
	return v, nil
}

// recordLeaseMiss counts a lookup that cannot be served under a read lease, and adds the cause to
// its span.
func (s *Server) recordLeaseMiss(ctx context.Context, p Path, why string) {
	s.backend.Looked(p)
	if s.tracer != nil {
		trace.SpanFromContext(ctx).SetAttributes(spanMiss.String(why))
	}
}

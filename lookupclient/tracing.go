package lookupclient

import (
	"context"
	"errors"
	"strings"

	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric/noop"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/stats"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// scope is the instrumentation scope of this package's spans and metrics.
const scope = "github.com/berth/berth/lookupclient"

// tracing creates a client's spans. A nil *tracing disables tracing.
type tracing struct {
	tracer   trace.Tracer
	attempts stats.Handler // creates a span per attempt, and propagates it to the server
}

func newTracing(p trace.TracerProvider) *tracing {
	if p == nil {
		return nil
	}
	return &tracing{tracer: p.Tracer(scope), attempts: otelgrpc.NewClientHandler(
		otelgrpc.WithTracerProvider(p),
		otelgrpc.WithPropagators(propagation.TraceContext{}),
		otelgrpc.WithMeterProvider(noop.NewMeterProvider()),
		otelgrpc.WithFilter(func(i *stats.RPCTagInfo) bool { return apiv1.Traced(i.FullMethodName) }),
	)}
}

// dialOptions returns the options that trace a connection's calls.
func (t *tracing) dialOptions() []grpc.DialOption {
	if t == nil {
		return nil
	}
	return []grpc.DialOption{grpc.WithStatsHandler(t.attempts)}
}

// call runs do in a span, which is the parent of the spans of its attempts.
func (t *tracing) call(ctx context.Context, method string, request, response any, do func(context.Context) error) error {
	name := "berth." + method[strings.LastIndexByte(method, '/')+1:]
	ctx, span := t.tracer.Start(ctx, name, trace.WithAttributes(apiv1.RequestAttributes(request)...))
	defer span.End()
	err := do(ctx)
	if err == nil {
		span.SetAttributes(apiv1.ResponseAttributes(response)...)
		return nil
	}
	if e, ok := errors.AsType[*Error](err); ok {
		span.SetAttributes(apiv1.SpanReason.String(string(e.Reason)))
	}
	span.SetStatus(codes.Error, err.Error())
	return err
}

// startActivation starts the span that covers an activation from the order to the confirmation. It
// returns nil without tracing. The span is a root, because the order carries no trace context. The
// trace of the Place call has the same identity and epoch attributes.
func (t *tracing) startActivation(id placement.Identity, epoch placement.Epoch) trace.Span {
	if t == nil {
		return nil
	}
	_, span := t.tracer.Start(context.Background(), "activate", trace.WithAttributes(
		apiv1.RequestAttributes(&apiv1.Held{Kind: id.Kind, Key: id.Key})[0], apiv1.EpochAttribute(uint64(epoch))))
	return span
}

// contextWithSpan returns ctx with span attached, or ctx itself if span is nil.
func contextWithSpan(ctx context.Context, span trace.Span) context.Context {
	if span == nil {
		return ctx
	}
	return trace.ContextWithSpan(ctx, span)
}

// endSpan ends the activation's startup span, and records err if it is not nil.
func (a *Activation) endSpan(err error) {
	if a.span == nil {
		return
	}
	if err != nil {
		a.span.SetStatus(codes.Error, err.Error())
	}
	a.span.End()
	a.span = nil
}

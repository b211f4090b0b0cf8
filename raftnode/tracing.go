package raftnode

import (
	"context"
	"net/http"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	"go.opentelemetry.io/otel/metric/noop"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/serving"
)

// tracerScope is the instrumentation scope of a server's spans.
const tracerScope = "github.com/berth/berth/raftnode"

// tracing holds a server's tracer. The zero value disables tracing and adds no overhead to calls.
type tracing struct {
	provider trace.TracerProvider
	tracer   trace.Tracer
}

func newTracing(p trace.TracerProvider) tracing {
	if p == nil {
		return tracing{}
	}
	return tracing{provider: p, tracer: p.Tracer(tracerScope)}
}

// handlerOptions returns the options for the client and server stats handlers. Only unary API calls
// get spans: internal calls between servers belong to no client's trace, and streams may never end.
func (t tracing) handlerOptions() []otelgrpc.Option {
	return []otelgrpc.Option{
		otelgrpc.WithTracerProvider(t.provider),
		otelgrpc.WithPropagators(propagation.TraceContext{}),
		otelgrpc.WithMeterProvider(noop.NewMeterProvider()),
		otelgrpc.WithFilter(func(i *stats.RPCTagInfo) bool { return apiv1.Traced(i.FullMethodName) }),
	}
}

// serverOptions returns the options for a gRPC server with the given interceptors.
func (t tracing) serverOptions(unary ...grpc.UnaryServerInterceptor) []grpc.ServerOption {
	if t.tracer == nil {
		return []grpc.ServerOption{grpc.ChainUnaryInterceptor(unary...)}
	}
	return []grpc.ServerOption{
		grpc.StatsHandler(otelgrpc.NewServerHandler(t.handlerOptions()...)),
		grpc.ChainUnaryInterceptor(serving.Describe),
		grpc.ChainUnaryInterceptor(unary...),
	}
}

// dialOptions returns the options for a connection to another server.
func (t tracing) dialOptions() []grpc.DialOption {
	if t.tracer == nil {
		return nil
	}
	return []grpc.DialOption{grpc.WithStatsHandler(otelgrpc.NewClientHandler(t.handlerOptions()...))}
}

// gatewayOptions returns options that make the JSON gateway propagate a request's trace context.
func (t tracing) gatewayOptions() []runtime.ServeMuxOption {
	if t.tracer == nil {
		return nil
	}
	return []runtime.ServeMuxOption{runtime.WithMetadata(func(_ context.Context, r *http.Request) metadata.MD {
		md := metadata.MD{}
		for _, name := range (propagation.TraceContext{}).Fields() {
			if v := r.Header.Get(name); v != "" {
				md.Set(name, v)
			}
		}
		return md
	})}
}

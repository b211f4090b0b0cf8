package telemetry

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/go-logr/logr/funcr"
	"github.com/prometheus/client_golang/prometheus"
	bridge "go.opentelemetry.io/contrib/bridges/prometheus"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlpmetric/otlpmetricgrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
)

// Config identifies a process and its collector.
type Config struct {
	// Endpoint is the collector's address, http://HOST:PORT or https://HOST:PORT. If set, it
	// overrides the environment.
	Endpoint string
	// Service, Instance and Version are the resource attributes service.name, service.instance.id
	// and service.version.
	Service, Instance, Version string
	// Warn receives occasional warnings for the operator.
	Warn func(text string)
}

const (
	// closeTimeout bounds how long Close waits for the collector.
	closeTimeout = 3 * time.Second
	// An export is retried with backoff and dropped after retryTimeout. The timeout is short
	// because new data accumulates in the queue in the meantime.
	retryIntervalMin, retryIntervalMax, retryTimeout = time.Second, 5 * time.Second, 10 * time.Second
)

// Telemetry exports a process's traces and metrics. A nil *Telemetry exports nothing.
type Telemetry struct {
	traces  *sdktrace.TracerProvider // nil if disabled
	metrics *sdkmetric.MeterProvider // nil if disabled
	source  metricSource
	errors  *exportErrorLogger // for the final flush
}

// Start starts the exporters that c and the environment enable, and returns nil if there are none.
// It does not wait for the collector. An invalid Endpoint is an error. An invalid environment
// variable only causes a warning.
func Start(c Config) (*Telemetry, error) {
	if err := CheckEndpoint(c.Endpoint); err != nil {
		return nil, err
	}
	env := settings{endpoint: c.Endpoint, log: c.Warn}
	traces, metrics := env.exports()
	if !traces.on && !metrics.on {
		return nil, nil
	}
	// The SDK reads the other variables. Report each of its warnings now, and throttle later ones.
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { c.Warn("telemetry: " + err.Error()) }))
	defer otel.SetErrorHandler(newExportErrorLogger("telemetry", c.Warn))
	otel.SetLogger(funcr.New(func(_, text string) { c.Warn("telemetry: " + text) }, funcr.Options{Verbosity: 1})) // errors and warnings
	ctx := context.Background()
	r, err := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithAttributes(
		attribute.String("service.name", c.Service),
		attribute.String("service.instance.id", c.Instance),
		attribute.String("service.version", c.Version),
	), resource.WithFromEnv())
	if err != nil { // r has the valid attributes.
		c.Warn("ignoring a part of OTEL_RESOURCE_ATTRIBUTES: " + err.Error())
	}
	t := &Telemetry{errors: newExportErrorLogger("cannot flush telemetry to the collector", c.Warn)}
	if traces.on {
		e, err := c.spanExporter(ctx, traces)
		if err != nil {
			return nil, err
		}
		t.traces = sdktrace.NewTracerProvider(sdktrace.WithResource(r), sdktrace.WithBatcher(e, env.batchOptions()...))
	}
	if metrics.on {
		e, err := c.metricExporter(ctx, metrics)
		if err != nil {
			return nil, errors.Join(err, t.stop(ctx))
		}
		producer := bridge.NewMetricProducer(bridge.WithGatherer(&t.source))
		reader := sdkmetric.NewPeriodicReader(e, sdkmetric.WithProducer(producer))
		t.metrics = sdkmetric.NewMeterProvider(sdkmetric.WithResource(r), sdkmetric.WithReader(reader))
	}
	return t, nil
}

func (c *Config) spanExporter(ctx context.Context, to export) (sdktrace.SpanExporter, error) {
	options := []otlptracegrpc.Option{otlptracegrpc.WithRetry(otlptracegrpc.RetryConfig{
		Enabled:         true,
		InitialInterval: retryIntervalMin,
		MaxInterval:     retryIntervalMax,
		MaxElapsedTime:  retryTimeout,
	})}
	if to.endpoint != "" { // Also from the environment, where OTEL_EXPORTER_OTLP_INSECURE would override https://.
		options = append(options, otlptracegrpc.WithEndpointURL(to.endpoint))
	}
	if to.gzip {
		options = append(options, otlptracegrpc.WithCompressor("gzip"))
	}
	e, err := otlptracegrpc.New(ctx, options...)
	if err != nil {
		return nil, err
	}
	return &spanExporter{e, newExportErrorLogger("cannot export traces to the collector", c.Warn)}, nil
}

func (c *Config) metricExporter(ctx context.Context, to export) (sdkmetric.Exporter, error) {
	options := []otlpmetricgrpc.Option{otlpmetricgrpc.WithRetry(otlpmetricgrpc.RetryConfig{
		Enabled:         true,
		InitialInterval: retryIntervalMin,
		MaxInterval:     retryIntervalMax,
		MaxElapsedTime:  retryTimeout,
	})}
	if to.endpoint != "" {
		options = append(options, otlpmetricgrpc.WithEndpointURL(to.endpoint))
	}
	if to.gzip {
		options = append(options, otlpmetricgrpc.WithCompressor("gzip"))
	}
	e, err := otlpmetricgrpc.New(ctx, options...)
	if err != nil {
		return nil, err
	}
	return &metricExporter{e, newExportErrorLogger("cannot export metrics to the collector", c.Warn)}, nil
}

// TracerProvider returns the tracer provider, or nil if traces are not exported.
func (t *Telemetry) TracerProvider() trace.TracerProvider {
	if t == nil || t.traces == nil {
		return nil
	}
	return t.traces
}

// Measure exports the metrics of g from now on, instead of those of any previous gatherer.
func (t *Telemetry) Measure(g prometheus.Gatherer) {
	if t != nil {
		t.source.set(g)
	}
}

// Close flushes the remaining data, for a few seconds at most, and stops the exporters. Call it
// once.
func (t *Telemetry) Close() {
	if t == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	t.errors.record(t.stop(ctx))
}

// stop shuts down both providers concurrently, so that a stalled one does not use up the other's
// time.
func (t *Telemetry) stop(ctx context.Context) error {
	var tasks sync.WaitGroup
	var errs [2]error
	if t.traces != nil {
		tasks.Go(func() { errs[0] = t.traces.Shutdown(ctx) })
	}
	if t.metrics != nil {
		tasks.Go(func() { errs[1] = t.metrics.Shutdown(ctx) })
	}
	tasks.Wait()
	return errors.Join(errs[:]...)
}

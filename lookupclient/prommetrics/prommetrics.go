// Package prommetrics serves the metrics of a client and its members to Prometheus. A service.Service
// with an AdminListen does that by default.
//
// Without package service, pass the result of [New] as Config.MeterProvider, and serve it on any route. A name
// such as berth.client.call.duration becomes berth_client_call_duration_seconds.
//
// It is a separate package, so that programs without a Service link neither Prometheus's client nor the
// OpenTelemetry SDK.
package prommetrics

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	otelprometheus "go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/metric"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
)

// Metrics is a provider for a client's Config.MeterProvider, and the handler of /metrics.
type Metrics struct {
	metric.MeterProvider
	http.Handler
}

// New returns an empty set of metrics. Its handler also serves Prometheus's default registry, which
// has the metrics of the Go runtime and the process, and usually the program's own.
func New() *Metrics {
	registry := prometheus.NewRegistry() // not the default one, so that a test can run several services
	exporter, err := otelprometheus.New(
		otelprometheus.WithRegisterer(registry),
		otelprometheus.WithoutScopeInfo(),
		otelprometheus.WithoutTargetInfo(),
	)
	if err != nil {
		panic(err) // only a registration can fail, and the registry is empty
	}
	gatherers := prometheus.Gatherers{registry, prometheus.DefaultGatherer}
	return &Metrics{
		MeterProvider: sdkmetric.NewMeterProvider(sdkmetric.WithReader(exporter)),
		Handler:       promhttp.HandlerFor(gatherers, promhttp.HandlerOpts{}),
	}
}

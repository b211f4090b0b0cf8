package telemetry

import (
	"context"

	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
)

// spanExporter logs export errors with a rate limit. It does not return them, because the SDK would
// log them again.
type spanExporter struct {
	sdktrace.SpanExporter
	errors *exportErrorLogger
}

// ExportSpans implements [sdktrace.SpanExporter].
func (e *spanExporter) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	e.errors.record(e.SpanExporter.ExportSpans(ctx, spans))
	return nil
}

// metricExporter is like spanExporter, for metrics.
type metricExporter struct {
	sdkmetric.Exporter
	errors *exportErrorLogger
}

// Export implements [sdkmetric.Exporter].
func (e *metricExporter) Export(ctx context.Context, m *metricdata.ResourceMetrics) error {
	e.errors.record(e.Exporter.Export(ctx, m))
	return nil
}

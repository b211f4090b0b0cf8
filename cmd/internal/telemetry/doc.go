// Package telemetry exports the traces and metrics of a berth process to an OpenTelemetry
// collector, using OTLP over gRPC.
//
// [Start] reads a [Config] and the standard OTEL_ variables: endpoints, headers, certificates,
// timeouts, the sampler, queue sizes and resource attributes. If neither names a collector, it
// returns a nil *Telemetry, which does nothing. A variable with an invalid or unsupported value
// causes a warning, never an error.
//
// The process never blocks on the collector. Spans wait in a bounded queue and are dropped if it is
// full. Metrics are gathered periodically from the registry behind /metrics, so they have the same
// names. Export failures cause rate-limited warnings. [Telemetry.Close] flushes what is left, with
// a timeout.
package telemetry

// Package telemetry sends the traces and metrics of a berth process to an OpenTelemetry collector, by OTLP over gRPC.
//
// Start reads a Config and the standard variables OTEL_… of OpenTelemetry: endpoints, headers, certificates, timeouts, the sampler,
// the sizes of queues, attributes of the resource. When neither names a collector it returns nil, and a nil *Telemetry does nothing.
// A variable with an invalid or unsupported value causes a warning, never an error.
//
// The process never waits for the collector. Spans wait in a bounded queue, and are dropped when it is full. Metrics are gathered
// from time to time, from the same registry as those of the HTTP port, so they have the same names. When the collector does
// not answer, there is a warning from time to time. Close sends what is left, for a bounded time.
package telemetry

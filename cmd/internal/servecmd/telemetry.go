package servecmd

import (
	"github.com/spf13/pflag"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/telemetry"
)

// addOTLPFlag adds --otlp-endpoint.
func addOTLPFlag(f *pflag.FlagSet, to *string) {
	f.StringVar(to, "otlp-endpoint", "",
		"OpenTelemetry collector for traces and metrics (OTLP over gRPC), http://HOST:PORT or https://HOST:PORT "+
			"(default: from the OTEL_ variables, or none)")
}

// startTelemetry starts to export traces and metrics if the flag or the environment names a
// collector.
func startTelemetry(endpoint, service, instance string, warn func(string)) (*telemetry.Telemetry, error) {
	if err := telemetry.CheckEndpoint(endpoint); err != nil {
		return nil, cli.Usagef("invalid --otlp-endpoint %w", err)
	}
	t, err := telemetry.Start(telemetry.Config{
		Endpoint: endpoint,
		Service:  service,
		Instance: instance,
		Version:  cli.BuildVersion().Version,
		Warn:     warn,
	})
	if err != nil {
		return nil, cli.Usagef("%w", err)
	}
	return t, nil
}

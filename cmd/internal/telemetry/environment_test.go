package telemetry

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"
)

// setVariables sets NAME=VALUE pairs, each with the prefix OTEL_.
func setVariables(t *testing.T, pairs string) {
	t.Helper()
	environment(t)
	for pair := range strings.FieldsSeq(pairs) {
		name, value, _ := strings.Cut(pair, "=")
		t.Setenv("OTEL_"+name, value)
	}
}

func TestSettings(t *testing.T) {
	const at = "http://127.0.0.1:1"
	const collector = "EXPORTER_OTLP_ENDPOINT=" + at + " "
	on, off := export{on: true, endpoint: at}, export{}
	for _, tt := range []struct {
		flag, env       string
		traces, metrics export
		warning         string
	}{
		{"", "", off, off, ""},
		{at, "", on, on, ""},
		{at, "EXPORTER_OTLP_ENDPOINT=other EXPORTER_OTLP_PROTOCOL=http/json", on, on, ""},
		{"", collector, on, on, ""},
		{"", "EXPORTER_OTLP_TRACES_ENDPOINT=https://c", export{on: true, endpoint: "https://c"}, off, ""},
		{"", "EXPORTER_OTLP_METRICS_ENDPOINT=" + at, off, on, ""},
		{at, "TRACES_EXPORTER=none", off, on, ""},
		{"", collector + "METRICS_EXPORTER=None", on, off, ""},
		{"", "TRACES_EXPORTER=OTLP METRICS_EXPORTER=prometheus", export{on: true}, off, "OTEL_METRICS_EXPORTER"},
		{at, "TRACES_EXPORTER=zipkin", on, on, `"zipkin" in OTEL_TRACES_EXPORTER`},
		{at, "TRACES_EXPORTER=otlp,console,", on, on, `"console" in OTEL_TRACES_EXPORTER`},
		{at, "SDK_DISABLED=TRUE", off, off, ""},
		{at, "SDK_DISABLED=1", on, on, "OTEL_SDK_DISABLED"},
		{"", collector + "EXPORTER_OTLP_PROTOCOL=GRPC", on, on, ""},
		{"", collector + "EXPORTER_OTLP_PROTOCOL=http/protobuf", on, on, "OTEL_EXPORTER_OTLP_PROTOCOL"},
		{"", collector + "EXPORTER_OTLP_METRICS_PROTOCOL=http/json", on, on, "OTLP_METRICS_PROTOCOL"},
		{at, "EXPORTER_OTLP_TRACES_COMPRESSION=GZIP", export{true, at, true}, on, ""},
		{at, "EXPORTER_OTLP_COMPRESSION=zstd", on, on, "OTEL_EXPORTER_OTLP_COMPRESSION"},
		{at, "PROPAGATORS=tracecontext,b3", on, on, `"b3" in OTEL_PROPAGATORS`},
		{"", collector + "EXPORTER_OTLP_TRACES_ENDPOINT=collector", off, on, "traces are not sent"},
	} {
		t.Run(tt.env, func(t *testing.T) {
			setVariables(t, tt.env)
			s := settings{endpoint: tt.flag, log: func(string) {}}
			if traces, metrics := s.exports(); traces != tt.traces || metrics != tt.metrics {
				t.Errorf("%+v and %+v, want %+v and %+v", traces, metrics, tt.traces, tt.metrics)
			}
			if len(s.warnings) != min(1, len(tt.warning)) || !strings.Contains(strings.Join(s.warnings, ""), tt.warning) {
				t.Errorf("warnings %q, want %q", s.warnings, tt.warning)
			}
		})
	}
}

func TestStart_InvalidEndpoint(t *testing.T) {
	for _, endpoint := range []string{"collector:4317", "http://collector", "unix://collector:1"} {
		if s, err := Start(Config{Endpoint: endpoint}); s != nil || err == nil {
			t.Errorf("%s: %v, %v; want an error", endpoint, s, err)
		}
	}
}

// abandon stops s without waiting for the collector.
func abandon(s *Telemetry) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = s.stop(ctx)
}

// The variables that the SDK reads do not prevent a start either.
func TestStart_InvalidVariables(t *testing.T) {
	for env, warning := range map[string]string{
		"RESOURCE_ATTRIBUTES=env=prod,":                          "OTEL_RESOURCE_ATTRIBUTES",
		"RESOURCE_ATTRIBUTES=a=%zz TRACES_SAMPLER=xray":          "unsupported sampler",
		"TRACES_SAMPLER=traceidratio TRACES_SAMPLER_ARG=half":    "sampler argument",
		"EXPORTER_OTLP_TIMEOUT=10s":                              "OTEL_EXPORTER_OTLP_TIMEOUT",
		"EXPORTER_OTLP_HEADERS=token":                            "header",
		"EXPORTER_OTLP_CERTIFICATE=missing.crt":                  "missing.crt",
		"EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE=sometimes": "OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE",
		"METRIC_EXPORT_INTERVAL=-1":                              "OTEL_METRIC_EXPORT_INTERVAL",
		"BSP_MAX_QUEUE_SIZE=-1":                                  "OTEL_BSP_MAX_QUEUE_SIZE",
		"BSP_MAX_EXPORT_BATCH_SIZE=-1":                           "OTEL_BSP_MAX_EXPORT_BATCH_SIZE",
		"BSP_SCHEDULE_DELAY=5s":                                  "OTEL_BSP_SCHEDULE_DELAY",
	} {
		t.Run(env, func(t *testing.T) {
			setVariables(t, env)
			var log warningLog
			s, err := Start(Config{Endpoint: unresponsiveCollector(t), Warn: log.warn})
			if s == nil || err != nil {
				t.Fatalf("Start = %v, %v; want it started", s, err)
			}
			defer abandon(s)
			if got := strings.Join(log.all(), "\n"); !strings.Contains(got, warning) {
				t.Errorf("warnings %q, want %q", got, warning)
			}
		})
	}
}

func TestStart_HTTPSOverridesInsecure(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	setVariables(t, "METRICS_EXPORTER=none BSP_SCHEDULE_DELAY=1 EXPORTER_OTLP_INSECURE=true "+
		"EXPORTER_OTLP_ENDPOINT=https://"+l.Addr().String())
	s, err := Start(Config{Warn: func(string) {}})
	if err != nil {
		t.Fatal(err)
	}
	defer abandon(s)
	_, span := s.TracerProvider().Tracer("test").Start(t.Context(), "span")
	span.End()
	_ = l.SetDeadline(time.Now().Add(time.Minute))
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	const tlsHandshake = 0x16
	var record [3]byte
	if _, err := io.ReadFull(c, record[:]); err != nil || record[0] != tlsHandshake {
		t.Errorf("the connection starts with %q, %v, want a TLS handshake", record, err)
	}
}

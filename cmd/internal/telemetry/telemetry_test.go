package telemetry

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
)

// warningLog collects warnings.
type warningLog struct {
	mu   sync.Mutex
	list []string
}

func (s *warningLog) warn(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = append(s.list, text)
}

func (s *warningLog) all() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]string(nil), s.list...)
}

// unresponsiveCollector starts a collector that accepts connections but never responds.
func unresponsiveCollector(t *testing.T) (endpoint string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() { _, _ = io.Copy(io.Discard, c) }()
		}
	}()
	return "http://" + l.Addr().String()
}

// environment clears the OpenTelemetry variables and sets the given ones.
func environment(t *testing.T, pairs ...string) {
	t.Helper()
	for _, name := range []string{"SDK_DISABLED", "TRACES_EXPORTER", "METRICS_EXPORTER", "EXPORTER_OTLP_ENDPOINT", "EXPORTER_OTLP_TRACES_ENDPOINT",
		"EXPORTER_OTLP_METRICS_ENDPOINT", "EXPORTER_OTLP_PROTOCOL", "EXPORTER_OTLP_TRACES_PROTOCOL", "EXPORTER_OTLP_METRICS_PROTOCOL", "TRACES_SAMPLER"} {
		t.Setenv("OTEL_"+name, "")
	}
	for i := 0; i < len(pairs); i += 2 {
		t.Setenv("OTEL_"+pairs[i], pairs[i+1])
	}
}

// Without a collector, telemetry is a no-op.
func TestStart_NilWithoutCollector(t *testing.T) {
	environment(t)
	s, err := Start(Config{})
	if s != nil || err != nil {
		t.Fatalf("Start = %v, %v; want nil, nil", s, err)
	}
	if p := s.TracerProvider(); p != nil {
		t.Errorf("TracerProvider = %v, want nil", p)
	}
	s.Measure(prometheus.NewRegistry())
	s.Close()
}

// The environment sets the sampler and the service name. A parent span's sampling decision takes
// precedence.
func TestStart_HonorsEnvironment(t *testing.T) {
	environment(t, "METRICS_EXPORTER", "none", "TRACES_SAMPLER", "parentbased_traceidratio")
	t.Setenv("OTEL_TRACES_SAMPLER_ARG", "0")
	t.Setenv("OTEL_SERVICE_NAME", "shop")
	t.Setenv("OTEL_RESOURCE_ATTRIBUTES", "zone=a")
	s, err := Start(Config{Endpoint: unresponsiveCollector(t), Service: "berth", Instance: "s1", Version: "v1", Warn: func(string) {}})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	tracer := s.TracerProvider().Tracer("test")
	if _, span := tracer.Start(t.Context(), "first"); span.SpanContext().IsSampled() {
		t.Error("a root span was sampled at ratio 0")
	}
	parent := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{1}, TraceFlags: trace.FlagsSampled, Remote: true})
	_, span := tracer.Start(trace.ContextWithRemoteSpanContext(t.Context(), parent), "below")
	made, ok := span.(sdktrace.ReadOnlySpan)
	if !ok || !span.SpanContext().IsSampled() {
		t.Fatal("the child of a sampled span was not sampled")
	}
	for key, want := range map[attribute.Key]string{"service.name": "shop", "service.instance.id": "s1", "service.version": "v1", "zone": "a"} {
		if got, _ := made.Resource().Set().Value(key); got.AsString() != want {
			t.Errorf("%s is %q, want %q", key, got.AsString(), want)
		}
	}
}

// Creating spans never blocks on an unresponsive collector, and Close waits only until its timeout.
func TestTelemetry_UnresponsiveCollector(t *testing.T) {
	environment(t)
	t.Setenv("OTEL_METRIC_EXPORT_INTERVAL", "100")
	var warnings warningLog
	s, err := Start(Config{Endpoint: unresponsiveCollector(t), Service: "test", Warn: warnings.warn})
	if err != nil {
		t.Fatal(err)
	}
	s.Measure(prometheus.NewRegistry())
	tracer := s.TracerProvider().Tracer("test")
	made := make(chan struct{})
	go func() {
		defer close(made)
		for range 50_000 { // the queue holds 2,048
			_, span := tracer.Start(context.Background(), "span")
			span.End()
		}
	}()
	select {
	case <-made:
	case <-time.After(retryTimeout / 2):
		t.Fatalf("50,000 spans take over %v", retryTimeout/2)
	}
	begin := time.Now()
	s.Close()
	if took := time.Since(begin); took < closeTimeout/2 || took > 2*closeTimeout {
		t.Errorf("Close took %v, want %v to %v", took, closeTimeout/2, 2*closeTimeout)
	}
	if list := warnings.all(); len(list) == 0 || len(list) > 3 {
		t.Errorf("warnings = %q, want 1 to 3", list)
	}
}

// A failure is logged immediately and then at a limited rate, and so is the recovery.
func TestExportErrorLogger_Throttles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var warnings warningLog
		x := newExportErrorLogger("the collector does not answer", warnings.warn)
		want := func(what string, n int) {
			t.Helper()
			if list := warnings.all(); len(list) != n || n > 0 && !strings.Contains(list[n-1], what) {
				t.Fatalf("warnings = %q, want %d, the last with %q", list, n, what)
			}
		}
		x.record(nil)
		want("", 0)
		x.record(errors.New("first"))
		want("first", 1)
		for range 100 {
			x.record(errors.New("again"))
		}
		want("first", 1)
		time.Sleep(logInterval)
		x.record(errors.New("later"))
		want("later (101 failures", 2)
		x.record(nil)
		want("recovered", 3)
		for range 100 { // a flapping collector
			x.record(errors.New("again"))
			x.record(nil)
		}
		want("recovered", 3)
		time.Sleep(logInterval)
		x.Handle(errors.New("later"))
		want("later", 4)
	})
}

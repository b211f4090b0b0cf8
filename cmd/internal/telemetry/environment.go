package telemetry

import (
	"fmt"
	"math"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/berth/berth/internal/parse"
)

// export is the configuration of one signal: traces or metrics.
type export struct {
	on       bool
	endpoint string // empty for the exporter's default
	gzip     bool
}

// settings reads the OTEL_ variables. As the OpenTelemetry specification requires, it reads enums
// in any letter case, and it ignores a value that it does not support, with a warning.
type settings struct {
	endpoint string       // Config.Endpoint
	log      func(string) // Config.Warn
	warnings []string
}

// exports returns how traces and metrics are sent. An endpoint turns both on, unless the
// environment turns them off.
func (s *settings) exports() (traces, metrics export) {
	if s.enum([]string{"true", "false"}, "OTEL_SDK_DISABLED") == "true" {
		return export{}, export{}
	}
	traces, metrics = s.signal("TRACES"), s.signal("METRICS")
	if traces.on {
		s.enumList("OTEL_PROPAGATORS", "tracecontext")
	}
	return traces, metrics
}

// signal returns how TRACES or METRICS are sent.
func (s *settings) signal(name string) export {
	variables := func(option string) []string {
		return []string{"OTEL_EXPORTER_OTLP_" + name + "_" + option, "OTEL_EXPORTER_OTLP_" + option}
	}
	exporters := s.enumList("OTEL_"+name+"_EXPORTER", "otlp", "none")
	if slices.Contains(exporters, "none") {
		return export{}
	}
	e := export{endpoint: s.endpoint}
	if e.endpoint == "" {
		var variable string
		variable, e.endpoint = firstSet(variables("ENDPOINT")...)
		if err := CheckEndpoint(e.endpoint); err != nil {
			// A fallback would send the data to a collector that the operator did not choose.
			s.warn("%s are not sent: invalid %s %v", strings.ToLower(name), variable, err)
			return export{}
		}
	}
	if e.endpoint == "" && !slices.Contains(exporters, "otlp") {
		return export{}
	}
	if s.endpoint == "" {
		s.enum([]string{"grpc"}, variables("PROTOCOL")...)
	}
	e.on, e.gzip = true, s.enum([]string{"gzip", "none"}, variables("COMPRESSION")...) == "gzip"
	return e
}

// queueMax bounds the span queue, which the SDK allocates at the start.
const queueMax = 1 << 20

// batchOptions returns the settings of the span queue. The SDK would read the variables itself,
// but it ignores text without a warning, and panics on a negative size.
func (s *settings) batchOptions() []sdktrace.BatchSpanProcessorOption {
	queue := s.integer("OTEL_BSP_MAX_QUEUE_SIZE", 1, queueMax, sdktrace.DefaultMaxQueueSize)
	batch := s.integer("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 1, queueMax, sdktrace.DefaultMaxExportBatchSize)
	delay := s.integer("OTEL_BSP_SCHEDULE_DELAY", 1, math.MaxInt32, sdktrace.DefaultScheduleDelay)
	timeout := s.integer("OTEL_BSP_EXPORT_TIMEOUT", 0, math.MaxInt32, sdktrace.DefaultExportTimeout)
	return []sdktrace.BatchSpanProcessorOption{
		sdktrace.WithMaxQueueSize(queue), sdktrace.WithMaxExportBatchSize(min(batch, queue)),
		sdktrace.WithBatchTimeout(time.Duration(delay) * time.Millisecond),
		sdktrace.WithExportTimeout(time.Duration(timeout) * time.Millisecond),
	}
}

// integer returns the value of a variable, or fallback if it is unset or out of range.
func (s *settings) integer(variable string, low, high, fallback int) int {
	_, value := firstSet(variable)
	if n, err := strconv.Atoi(value); err == nil && low <= n && n <= high {
		return n
	}
	if value != "" {
		s.warn("ignoring %.80q in %s: must be an integer from %d to %d", value, variable, low, high)
	}
	return fallback
}

// enum returns the first supported value among the variables, or the empty string.
func (s *settings) enum(supported []string, variables ...string) string {
	for _, variable := range variables {
		if name := s.match(variable, os.Getenv(variable), supported); name != "" {
			return name
		}
	}
	return ""
}

// enumList returns the supported values in a comma-separated variable.
func (s *settings) enumList(variable string, supported ...string) (names []string) {
	for value := range strings.SplitSeq(os.Getenv(variable), ",") {
		if name := s.match(variable, value, supported); name != "" {
			names = append(names, name)
		}
	}
	return names
}

// match returns the supported spelling of a value, or the empty string.
func (s *settings) match(variable, value string, supported []string) string {
	name, ok := parse.Enum(value, supported...)
	value = strings.TrimSpace(value)
	if !ok && value != "" {
		s.warn("ignoring %.80q in %s: berth supports only %s", value, variable, strings.Join(supported, " and "))
	}
	return name
}

// warn reports a warning once: both signals read some of the variables.
func (s *settings) warn(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(s.warnings, text) {
		s.warnings = append(s.warnings, text)
		s.log(text)
	}
}

// firstSet returns the first of the variables that is not blank.
func firstSet(names ...string) (name, value string) {
	for _, name := range names {
		if v := strings.TrimSpace(os.Getenv(name)); v != "" {
			return name, v
		}
	}
	return "", ""
}

// CheckEndpoint validates an endpoint, which may be empty. Only https:// has a default port, 443.
func CheckEndpoint(s string) error {
	if s == "" {
		return nil
	}
	u, err := url.Parse(s)
	if err != nil || !isCollectorURL(u) {
		return fmt.Errorf("%.80q: must be the collector's OTLP gRPC address, http://HOST:PORT or https://HOST:PORT", s)
	}
	return nil
}

func isCollectorURL(u *url.URL) bool {
	hasPort := u.Port() != ""
	return u.Hostname() != "" && (u.Scheme == "https" || (u.Scheme == "http" && hasPort))
}

package nodetest

import (
	"bufio"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// metricSample matches one sample in the text format of metrics.
var metricSample = regexp.MustCompile(`^([a-zA-Z_:][a-zA-Z0-9_:]*)(\{[^}]*\})? (\S+)$`)

// Scrape scrapes a server and returns the values by name and labels, and the types by name. It
// checks that each metric has its help and type before its samples.
func Scrape(t *testing.T, w *HTTPClient) (values map[string]float64, types map[string]string) {
	t.Helper()
	a := w.Get("/metrics")
	if a.Status != 200 || !strings.HasPrefix(a.Header.Get("Content-Type"), "text/plain") {
		t.Fatalf("metrics: got %d, %v, want 200 and text/plain", a.Status, a.Header)
	}
	values, types = map[string]float64{}, map[string]string{}
	help := map[string]bool{}
	lines := bufio.NewScanner(strings.NewReader(string(a.Body)))
	for lines.Scan() {
		line := lines.Text()
		if rest, ok := strings.CutPrefix(line, "# HELP "); ok {
			name, text, _ := strings.Cut(rest, " ")
			help[name] = text != ""
			continue
		}
		if rest, ok := strings.CutPrefix(line, "# TYPE "); ok {
			name, kind, _ := strings.Cut(rest, " ")
			types[name] = kind
			continue
		}
		m := metricSample.FindStringSubmatch(line)
		if m == nil {
			t.Errorf("metrics: cannot parse %q", line)
			continue
		}
		v, err := strconv.ParseFloat(m[3], 64)
		if err != nil {
			t.Errorf("metrics: %q: %v", line, err)
		}
		base := m[1]
		for _, suffix := range []string{"_bucket", "_sum", "_count"} {
			if cut, ok := strings.CutSuffix(m[1], suffix); ok && (types[cut] == "histogram" || types[cut] == "summary") {
				base = cut
			}
		}
		if !help[base] || types[base] == "" {
			t.Errorf("metrics: %s has no help or no type", base)
		}
		values[m[1]+m[2]] = v
	}
	return values, types
}

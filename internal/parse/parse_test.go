package parse_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/parse"
)

const day = 24 * time.Hour

func TestParseDuration(t *testing.T) {
	for in, want := range map[string]time.Duration{
		"0": 0, "1m": time.Minute, "1.5s": 1500 * time.Millisecond, "-2h": -2 * time.Hour,
		"5µs": 5 * time.Microsecond, "1d": day, "365d": 365 * day, "0.5d": day / 2, "2w": 14 * day,
		" 1h 30m ": 90 * time.Minute, "10 Minutes": 10 * time.Minute, "1D12H": 36 * time.Hour,
		"30sec": 30 * time.Second, "250MS": 250 * time.Millisecond,
	} {
		if got, err := parse.Duration(in); got != want || err != nil {
			t.Errorf("Duration(%q) = %v, %v, want %v", in, got, err, want)
		}
	}
	for _, in := range []string{"", "30", "d", "1M", "1H30M", "1y", "1 30m", "1,5h", "1h-5m", "1m s", "20000w"} {
		if got, err := parse.Duration(in); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("%q", in)) {
			t.Errorf("Duration(%q) = %v, %v, want an error with the value", in, got, err)
		}
	}
}

// Every string that the standard library accepts keeps its value.
func TestParseDuration_Superset(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	parts := []string{"0", "1", "25", "999999", ".", "-", "+", "ns", "us", "µs", "μs", "ms", "s", "m", "h"}
	accepted := 0
	for range 20000 {
		in := time.Duration(int64(r.Uint64()) >> r.IntN(64)).String()
		if r.IntN(4) > 0 {
			in = ""
			for range 1 + r.IntN(6) {
				in += parts[r.IntN(len(parts))]
			}
		}
		want, err := time.ParseDuration(in)
		if err != nil {
			continue
		}
		accepted++
		if got, err := parse.Duration(in); got != want || err != nil {
			t.Fatalf("Duration(%q) = %v, %v, want %v", in, got, err, want)
		}
	}
	if accepted < 5000 {
		t.Fatalf("only %d inputs were durations, want at least 5000", accepted)
	}
}

// The spelling of the units and the spaces do not change the sum.
func TestParseDuration_Spellings(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 2))
	pick := func(s ...string) string { return s[r.IntN(len(s))] }
	for range 2000 {
		w, d, h, m, s := r.IntN(99), r.IntN(99), r.IntN(99), r.IntN(99), r.IntN(99)
		in := ""
		for _, part := range []struct {
			n    int
			unit string
		}{
			{w, pick("w", "W", "weeks")}, {d, pick("d", "D", "Days")}, {h, pick("h", "H", "hr")},
			{m, pick("m", "MIN", "minute")}, {s, pick("s", "S", "secs")},
		} {
			in += fmt.Sprint(part.n) + pick("", " ") + part.unit + pick("", " ", "\t")
		}
		want := time.Duration((((w*7+d)*24+h)*60+m)*60+s) * time.Second
		if got, err := parse.Duration(in); got != want || err != nil {
			t.Fatalf("Duration(%q) = %v, %v, want %v", in, got, err, want)
		}
	}
}

func TestEnum(t *testing.T) {
	names := []string{"least-loaded", "LEADER", "leader"}
	for in, want := range map[string]string{
		"least-loaded": "least-loaded", "LEAST_LOADED": "least-loaded", " Least-Loaded ": "least-loaded",
		"leader": "leader", "Leader": "LEADER", "least": "", "": "",
	} {
		if got, ok := parse.Enum(in, names...); got != want || ok != (want != "") {
			t.Errorf("Enum(%q) = %q, %t, want %q", in, got, ok, want)
		}
	}
}

package faultapp

import (
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/holdproxy"
)

// parseTrace takes k for a statement that names the key, and a dot for any other.
func parseTrace(text string) (t trace) {
	var p holdproxy.Position
	for _, c := range text {
		if p.Unnamed++; c == 'k' {
			p = holdproxy.Position{Named: p.Named + 1}
		}
		t = append(t, p)
	}
	return t
}

func TestUsualTrace(t *testing.T) {
	for samples, want := range map[string]string{
		"k.,k..,k.,.k.,k,k.": "k.", // stray queries, and a COMMIT that came too late
		"k.k,k,kk":           "k",
		",,k,,,":             "k", // a service that saves at intervals
		",,.,,.,":            "",  // only background queries
		".,.,..,.,.,.":       ".", // an update by ID
	} {
		var traces []trace
		for text := range strings.SplitSeq(samples, ",") {
			traces = append(traces, parseTrace(text))
		}
		if got := usualTrace(traces); !slices.Equal(got, parseTrace(want)) {
			t.Errorf("usualTrace(%s) = %v, want %q", samples, got, want)
		}
	}
}

func TestSplitLoad(t *testing.T) {
	for _, x := range []struct {
		all, write string
		want       int
	}{
		{"kkk", "k", 2},
		{".kk..k.", ".k.", 4},
		{"..k", "k", 2},   // a load without the key
		{".kkk", ".k", 3}, // each request starts with SET
		{"kk", "kk", 0},   // a stateless service
		{"k.k.", "kk", 0}, // with stray queries
		{"k.", ".", 1},    // an update by ID
		{"", "k", 0},
	} {
		if got := splitLoad(parseTrace(x.all), parseTrace(x.write)).load; got != x.want {
			t.Errorf("splitLoad(%q, %q) has a load of %d statements, want %d", x.all, x.write, got, x.want)
		}
	}
}

func TestChoose_ReportsTheStatementsBeyondItsLimit(t *testing.T) {
	var a attempt
	chosen := a.choose(parseTrace("kkkkkkkkk."), "a write")
	if len(chosen) != statementsMax || chosen[statementsMax-1].number != 10 {
		t.Errorf("got %v, want %d statements, including the last", chosen, statementsMax)
	}
	if len(a.untested) != 1 || !strings.HasPrefix(a.untested[0], "statements 8 to 9 of a write") {
		t.Errorf("not tested: %q, want statements 8 to 9", a.untested)
	}
}

package faultapp

import (
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/internal/faulttable"
	"github.com/berth/berth/jepsen-lite/internal/history"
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
	chosen := a.choose(parseTrace("kkkkkkkkk."), faulttable.Write)
	if len(chosen) != statementsMax || chosen[statementsMax-1].number != 10 {
		t.Errorf("got %v, want %d statements, including the last", chosen, statementsMax)
	}
	if len(a.untested) != 1 || !strings.HasPrefix(a.untested[0], "statements 8 to 9 of a write") {
		t.Errorf("not tested: %q, want statements 8 to 9", a.untested)
	}
}

func TestNewLife_SplitsAKeysFirstRequest(t *testing.T) {
	for _, x := range []struct {
		creation, write        string
		firstLoadMax, wantLoad int
	}{
		{"kkk", "k", 2, 2},
		{"kkk", "k", 1, 1}, // only the write inserts the row
		{"kk", "kkk", 9, 0},
		{"", "k", 9, 0},
	} {
		l := newLife(parseTrace(x.creation), nil, parseTrace(x.write), x.firstLoadMax)
		load, write := len(l.traces[faulttable.FirstLoad]), len(l.traces[faulttable.FirstWrite])
		if load != x.wantLoad || load+write != len(x.creation) {
			t.Errorf("%+v: got a load of %d and a write of %d statements", x, load, write)
		}
	}
}

func TestNoteUnreached_NamesEachCell(t *testing.T) {
	r := &runner{attempt: &attempt{}}
	row := faulttable.Of("partition")[0]
	for _, c := range []cell{
		{Row: row, statement: statement{number: 2}, gate: noGate},
		{Row: row, statement: statement{number: 1}, gate: gate{after: 2}},
	} {
		r.unreached = append(r.unreached, unreached{c, missAborted})
	}
	r.noteUnreached()
	want := "a statement of a write is late during a takeover (statement 1 before the new owner's statement 3, 2), " + string(missAborted)
	if !slices.Equal(r.untested, []string{want}) {
		t.Errorf("got %q, want %q", r.untested, want)
	}
}

func TestWords_HaveTheFormsThatDriversSend(t *testing.T) {
	for name, want := range map[string]string{
		"1234567890123456789":                  "\x11\x22\x10\xf4\x7d\xe9\x81\x15", // a bigint of PostgreSQL
		"305419896":                            "\x78\x56\x34\x12",                 // an int of MySQL
		"user@example.com":                     "user%40example.com",
		"00112233-4455-6677-8899-aabbccddeeff": "00112233445566778899AABBCCDDEEFF",
	} {
		if got := (&key{name: name}).words(); !slices.Contains(got, want) {
			t.Errorf("the words of %s are %q, want %q among them", name, got, want)
		}
	}
}

func TestSample_IgnoresAStepWithAFailedRequest(t *testing.T) {
	a := &attempt{ctx: t.Context()}
	k := &key{watch: new(holdproxy.Database).Watch("key")}
	var s samples
	a.sample(&s, k, &instance{}, func() { k.failed = append(k.failed, history.Request{Status: 503}) })
	a.sample(&s, k, &instance{}, func() {})
	if len(s.failed) != 1 || len(s.clean) != 1 {
		t.Errorf("got %d failed and %d clean samples, want one of each", len(s.failed), len(s.clean))
	}

	retried, plain := parseTrace("kkk"), parseTrace("k")
	s = samples{failed: []trace{retried, retried}}
	if got := s.usual(); !slices.Equal(got, retried) {
		t.Errorf("only failed samples: got %v, want %v", got, retried)
	}
	s.clean = []trace{plain}
	if got := s.usual(); !slices.Equal(got, plain) {
		t.Errorf("got %v, want %v", got, plain)
	}
}

func TestStartsLoad(t *testing.T) {
	for _, x := range []struct {
		activation, load string
		want             bool
	}{
		{"", "k", false},
		{"k", "k", true},
		{".", ".kk", false}, // a query from the background
		{".", ".", true},    // a load without the key
	} {
		if got := startsLoad(parseTrace(x.activation), parseTrace(x.load)); got != x.want {
			t.Errorf("startsLoad(%q, %q) = %t, want %t", x.activation, x.load, got, x.want)
		}
	}
}

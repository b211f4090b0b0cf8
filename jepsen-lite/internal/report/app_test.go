package report

import (
	"strings"
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

// The stored history has every field of its format, so this test also fails if one is renamed.
func TestWrite_App(t *testing.T) {
	h, err := history.Open("../history/testdata/history-12.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	results := check.Run(h, check.Options{})
	if results.Valid != check.False || results.Ops != 4 || results.Faults.String() != "2 of 4 faults" {
		t.Errorf("results = %+v, want a violation, 4 operations and 2 of 4 faults", results)
	}
	var page strings.Builder
	if err := Write(&page, h, results, Options{}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"The service lost a write", "write 2 was acknowledged", "the held statement arrives", "&lt;script&gt;stale",
		"#rules-for-your-own-store", "berth fault app --faults partition", "a key came back", "no statement came", "not run",
	} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

func TestWrite_AppOpensWithTheFailure(t *testing.T) {
	h, err := history.Open("../history/testdata/history-12.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	h.Experiments[0].V.Risk += "; not tested: a load"
	banner := func() string {
		var page strings.Builder
		if err := Write(&page, h, check.Run(h, check.Options{}), Options{}); err != nil {
			t.Fatal(err)
		}
		text, _, _ := strings.Cut(page.String(), "</header>")
		return text
	}
	if strings.Contains(banner(), "not tested") {
		t.Error("the banner of a failed run says what was not tested, want only the failure")
	}
	h.Requests = nil
	if !strings.Contains(banner(), "not tested: a load") {
		t.Error("the banner of a run without a violation lacks what was not tested")
	}
}

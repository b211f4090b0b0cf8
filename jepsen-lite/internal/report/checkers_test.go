package report

import (
	"html"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

func isOneSentence(s string) bool { return strings.HasSuffix(s, ".") && !strings.Contains(s, ". ") }

func TestDescriptions_CoverEveryChecker(t *testing.T) {
	got, want := slices.Sorted(maps.Keys(descriptions)), slices.Sorted(slices.Values(check.Names()))
	if !slices.Equal(got, want) {
		t.Errorf("described checkers = %v, want %v", got, want)
	}
	// Without events or a workload, every checker that can be idle is.
	h, err := history.FromEvents([]history.Event{{Run: &history.Run{Format: 1, Scenario: "x"}}})
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range check.Run(h, check.Options{}).Checkers {
		d := descriptions[r.Checker]
		if !isOneSentence(d.checks) {
			t.Errorf("%s checks %q, want one sentence", r.Checker, d.checks)
		}
		if r.Valid == check.Idle && !isOneSentence(d.idle) {
			t.Errorf("%s is idle because %q, want one sentence", r.Checker, d.idle)
		}
	}
}

func TestWrite_ExplainsEachChecker(t *testing.T) {
	page, results := pageOf(t, corrupt)
	for _, r := range results.Checkers {
		want := descriptions[r.Checker].checks
		if r.Valid == check.Idle {
			want = descriptions[r.Checker].idle
		}
		_, row, _ := strings.Cut(page, `data-checker="`+r.Checker+`" data-valid=`)
		row, _, _ = strings.Cut(row, "</div>")
		if !strings.Contains(html.UnescapeString(row), want) {
			t.Errorf("the row of %s is %q, want it to contain %q", r.Checker, row, want)
		}
	}
}

package faulttable_test

import (
	"slices"
	"strings"
	"testing"

	table "github.com/berth/berth/internal/faulttable"
	"github.com/berth/berth/internal/underrace"
)

// The files model_*_test.go are a model of one key:
//
//	store     the correct stores, and the ways to deviate from them
//	service   the code of such a store
//	database  its statements
//	system    berth and the clients
//	search    tries all interleavings, to find out whether a store can do harm
//	runner    the steps of berth fault app
//	cell      its schedule for a row

// unexposed has the harmful deviations that no row exposes in some of the correct stores. Each needs two
// statements to fail or be late, and the runner gives a key one fault.
var unexposed = map[string]struct {
	stores int
	why    string
}{
	"takes a failed load for a new key in a read": {4, "with hooks, a read loads only after a write has failed"},
	"lowers the epoch in a claim":                 {4, needsSecondWrite},
	"uses the epoch of the row":                   {4, needsSecondWrite},
	"ignores a rejected claim": {2, "the old owner's late read must show a write that has outlived its connection " +
		"at the new owner, and is not in that owner's copy"},
}

const needsSecondWrite = "with hooks, a write loads only after another has failed, and must then be acknowledged during a takeover"

func TestModel_CorrectStoresAreHarmless(t *testing.T) {
	stores := correctStores()
	stores["a store without a version"] = unversioned
	for name, s := range stores {
		if story := search(&s); story != nil {
			t.Errorf("%s does harm:\n\t%s", name, strings.Join(story, "\n\t"))
		}
		if isExposed(&s) {
			t.Errorf("%s fails a row, want it to pass", name)
		}
	}
}

func isExposed(s *store) bool {
	l := survey(s)
	return l.failsMove() || slices.ContainsFunc(table.Rows, l.fails)
}

// searched has the results of the searches so far.
var searched = map[store][]string{}

// searchOnce skips a store that is harmless even without transactions, which only remove interleavings.
func searchOnce(s store) []string {
	if _, ok := searched[s]; ok {
		return searched[s]
	}
	autocommit := s
	autocommit[transactions] = 0
	if s == autocommit || searchOnce(autocommit) != nil {
		searched[s] = search(&s)
	}
	return searched[s]
}

func TestRows_ExposeEachHarmfulDeviation(t *testing.T) {
	if underrace.On {
		t.Skip("it is slow under the race detector, and has one goroutine")
	}
	harmful, exposed := 0, 0
	missed := map[string][]string{} // the stories, by deviation
	for _, d := range deviants() {
		if isExposed(&d.store) {
			harmful++
			exposed++
		} else if story := searchOnce(d.store); story != nil {
			harmful++
			missed[d.deviation] = append(missed[d.deviation], d.base+": "+strings.Join(story, "; "))
		}
	}
	t.Logf("%d of %d harmful stores are exposed", exposed, harmful)
	for deviation, stories := range missed {
		if want := unexposed[deviation].stores; len(stories) != want {
			t.Errorf("%s: no row exposes %d stores, want %d:\n%s", deviation, len(stories), want, strings.Join(stories, "\n"))
		}
	}
	for deviation, u := range unexposed {
		if len(missed[deviation]) == 0 {
			t.Errorf("%s is exposed or harmless, so remove its reason: %s", deviation, u.why)
		}
	}
}

package waitgraph

import (
	"errors"
	"slices"
	"testing"
	"time"
)

var start = time.Unix(1, 0)

// Each wait has its own reporter, which repeats it until it is the victim.
func TestReport_Victims(t *testing.T) {
	for name, tt := range map[string]struct{ waits, want []Wait }{
		"chain":                    {[]Wait{{1, 2, true}, {2, 3, true}}, nil},
		"diamond":                  {[]Wait{{1, 2, true}, {1, 3, true}, {2, 4, true}, {3, 4, true}}, nil},
		"young cycle":              {[]Wait{{1, 2, false}, {2, 1, false}, {3, 1, true}}, nil},
		"own turn":                 {[]Wait{{1, 1, true}}, []Wait{{1, 1, true}}},
		"cycle with a bystander":   {[]Wait{{4, 1, true}, {1, 2, true}, {2, 3, true}, {3, 1, true}}, []Wait{{3, 1, true}}},
		"the overdue wait is last": {[]Wait{{1, 2, false}, {2, 1, true}}, []Wait{{1, 2, false}}},
	} {
		var g Graph
		var got []Wait
		for range 3 {
			for i, w := range tt.waits {
				if slices.Contains(got, w) {
					continue
				}
				victims, err := g.Report(start, uint64(i), []Wait{w})
				if err != nil {
					t.Fatal(err)
				}
				got = append(got, victims...)
			}
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}

func TestReport_LimitAndExpiry(t *testing.T) {
	var g Graph
	if _, err := g.Report(start, 1, slices.Repeat([]Wait{{1, 2, true}}, waitsMax)); err != nil {
		t.Fatal(err)
	}
	opposite := []Wait{{2, 1, true}}
	if _, err := g.Report(start, 2, opposite); !errors.Is(err, ErrFull) {
		t.Errorf("past the limit: got %v, want ErrFull", err)
	}
	if victims, err := g.Report(start.Add(reportTTL), 2, opposite); victims != nil || err != nil {
		t.Errorf("after the first report has expired: got %v, %v; want no victim", victims, err)
	}
	if _, err := g.Report(start.Add(reportTTL), 2, nil); err != nil || g.size+len(g.reports)+len(g.byCaller) != 0 {
		t.Errorf("after an empty report: got %v, %v; want an empty graph", g.byCaller, err)
	}
}

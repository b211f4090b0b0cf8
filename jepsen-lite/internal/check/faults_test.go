package check

import (
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/risk"
)

func TestCheckFaults_EveryFault(t *testing.T) {
	every := []string{WorkEveryFault}
	for name, tt := range map[string]struct {
		format   int
		workload []string
		second   history.Fault
		count    string
		want     Valid
	}{
		"both":            {history.Format, every, history.Fault{Name: "cut leader"}, "2 of 2 faults", True},
		"one twice":       {history.Format, every, history.Fault{Name: "halve"}, "1 of 2 faults", Unknown},
		"one failed":      {history.Format, every, history.Fault{Name: "cut leader", Undone: true}, "1 of 2 faults", Unknown},
		"another target":  {history.Format, every, history.Fault{}, "1 of 2 faults", Unknown},
		"fixed duration":  {history.Format, nil, history.Fault{Name: "halve"}, "1 of 2 faults", True},
		"nothing at risk": {history.Format, []string{WorkEveryFault, risk.Workload}, history.Fault{Name: "cut leader"}, "0 of 2 faults", Unknown},
		"old format":      {10, nil, history.Fault{}, "2 faults", True},
	} {
		h := &history.History{Run: history.Run{Format: tt.format, Workload: tt.workload, Faults: []string{"halve", "cut leader", "halve"}}}
		for i, end := range []history.Fault{{Name: "halve"}, tt.second} {
			end.Fault, end.Ends = uint64(i+1), true
			h.Faults = append(h.Faults, []history.Timed[history.Fault]{{V: history.Fault{Fault: end.Fault, Name: end.Name}}, {V: end}}...)
		}
		var f findings
		checkFaults(h, nil, &f)
		if got, count := f.result("faults", true).Valid, countFaults(h).String(); got != tt.want || count != tt.count {
			t.Errorf("%s: got %s with %s, want %s with %s", name, got, count, tt.want, tt.count)
		}
	}
}

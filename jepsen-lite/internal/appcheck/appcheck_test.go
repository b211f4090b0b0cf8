package appcheck

import (
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/internal/faulttable"
	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

func write(begin, end int64, number, status int) Request {
	return Request{At: end, V: history.Request{Begin: begin, Write: number, Status: status}}
}

func set(begin, end int64, seen ...int) Request {
	return Request{At: end, V: history.Request{Begin: begin, Status: 200, Observed: true, Seen: seen}}
}

func count(begin, end, n int64) Request {
	return Request{At: end, V: history.Request{Begin: begin, Status: 200, Observed: true, Count: &n}}
}

func TestCheck_FindsViolations(t *testing.T) {
	for want, requests := range map[string][]Request{
		"write 1 was acknowledged":                  {write(1, 2, 1, 200), set(3, 4)},
		"write 1 was read":                          {write(1, 2, 1, 500), set(3, 4, 1), set(5, 6)},
		"write 1 was sent once, and is shown twice": {write(1, 2, 1, 200), set(3, 4, 1, 1)},
		"the acknowledged writes add up to 2":       {write(1, 3, 1, 200), write(2, 4, 2, 204), count(5, 6, 1)},
		"have since added 1":                        {write(1, 2, 1, 0), count(3, 4, 1), write(5, 6, 2, 200), count(7, 8, 1)},
		"that were sent add up to 1":                {write(1, 2, 1, 200), count(3, 4, 2), write(5, 6, 2, 200)},
	} {
		if got := Check(requests, true); got == nil || !strings.Contains(got.Why, want) {
			t.Errorf("Check = %+v, want %q", got, want)
		}
	}
}

// A correct service passes whatever the delays are, and even if a failed write takes effect later.
func TestCheck_AcceptsAnyDelays(t *testing.T) {
	random := rand.New(rand.NewPCG(testseed.Get(t), 0))
	for round := range 200 {
		var requests []Request
		var stored []int
		for n := 1; n <= 20; n++ {
			effect := int64(1000 + 10*n)
			begin, end := effect-random.Int64N(50), effect+random.Int64N(50)
			r := set(begin, end, stored...)
			if round%2 == 0 {
				r = count(begin, end, int64(len(stored)))
			}
			switch random.IntN(5) {
			case 0:
				r, stored = write(begin, end, n, 200), append(stored, n)
			case 1:
				r, stored = write(begin, begin, n, 502), append(stored, n)
			case 2:
				r = write(begin, end, n, 500)
			}
			requests = append(requests, r)
		}
		if f := Check(requests, true); f != nil {
			t.Fatalf("round %d: %s, want no finding", round, f.Why)
		}
	}
}

func TestSummarize(t *testing.T) {
	for name, x := range map[string]struct {
		change func(*history.History)
		want   string
	}{
		"complete":          {func(*history.History) {}, Passed},
		"missed":            {func(h *history.History) { h.Experiments[0].V.Missed = "why" }, Inconclusive},
		"not run":           {func(h *history.History) { h.Experiments = nil }, Inconclusive},
		"a failed test":     {func(h *history.History) { h.End.V.Error = "why" }, Inconclusive},
		"counted twice":     {func(h *history.History) { h.Requests[1] = count(3, 4, 2) }, Failed},
		"a write in flight": {func(h *history.History) { h.Requests[1], h.End = count(3, 4, 2), nil }, Inconclusive},
	} {
		h := &history.History{
			Run:         history.Run{Faults: []string{"move"}},
			Requests:    []Request{write(1, 2, 1, 200), count(3, 4, 1)},
			Experiments: []history.Timed[history.Experiment]{{V: history.Experiment{Name: "move", Risk: "a key"}}},
			End:         &history.Timed[history.End]{},
		}
		x.change(h)
		if got := Summarize(h); got.Verdict != x.want {
			t.Errorf("%s: got %+v, want %s", name, got, x.want)
		}
	}
}

func TestSummarize_ListsWhatWasNotTestedOnce(t *testing.T) {
	both, _ := JoinRisk("a write", []string{"a load", "a COMMIT"})
	h := &history.History{
		Run: history.Run{Faults: []string{"reset", "freeze"}},
		Experiments: []history.Timed[history.Experiment]{
			{V: history.Experiment{Name: "reset", Risk: "a write" + notTested + "a load"}},
			{V: history.Experiment{Name: "freeze", Risk: both}},
		},
		End: &history.Timed[history.End]{},
	}
	want := []string{"a load", "a COMMIT"}
	if got := Summarize(h); got.Verdict != Passed || !slices.Equal(got.NotTested, want) {
		t.Errorf("got %+v, want a pass without %q", got, want)
	}
}

func TestAdvice_NamesSectionsOfTheManual(t *testing.T) {
	for _, a := range append(slices.Collect(maps.Values(adviceByExperiment)), workersAdvice, duplicateAdvice, generalAdvice) {
		file, anchor, _ := strings.Cut(a.manual, "#")
		page, err := os.ReadFile("../../../" + file)
		heading := "# " + strings.ReplaceAll(anchor, "-", " ") + "\n"
		if !strings.Contains(strings.ToLower(string(page)), heading) {
			t.Errorf("%s does not exist (%v)", a.manual, err)
		}
	}
}

func TestJoinRisk_CutsNoLine(t *testing.T) {
	line := strings.Repeat("x", 1000)
	text, omitted := JoinRisk("a write", slices.Repeat([]string{line}, 5))
	if strings.Count(text, line) != 3 || len(omitted) != 2 || !strings.Contains(text, notTested+"2 more") {
		t.Errorf("got %d bytes and %d omitted lines, want 3 lines and a note about 2 more", len(text), len(omitted))
	}
}

func TestAdvice_FollowsFromTheFault(t *testing.T) {
	for _, row := range faulttable.Rows {
		v := &Violation{Experiment: row.Experiment, Story: []Line{{Text: "app-1 owns the key"}, {Text: row.Step()}}}
		if got := adviceFor(v).cause; got != row.Advice {
			t.Errorf("%s: got %q, want %q", row, got, row.Advice)
		}
	}
	if got := adviceFor(&Violation{Experiment: "reset"}); got != generalAdvice {
		t.Errorf("a story without a fault: got %+v, want the general advice", got)
	}
}

func TestAdvice_FollowsFromTheStepsWithoutAFault(t *testing.T) {
	for _, x := range []struct {
		experiment string
		steps      []string
		want       advice
	}{
		{"concurrent", []string{StepReads, StepReads}, workersAdvice},
		{"concurrent", []string{StepMoves + "app-2"}, adviceByExperiment["move"]},
		{"freeze", []string{StepMoves + "app-2", StepMoves + "app-1"}, adviceByExperiment["move"]},
		{"concurrent", []string{"6 writes start at once", StepMoves + "app-2"}, adviceByExperiment["concurrent"]},
		{"kill", nil, adviceByExperiment["kill"]},
	} {
		v := &Violation{Experiment: x.experiment, Story: []Line{{Kind: kindStep, Text: "app-1" + StepOwns}, {Kind: kindEvidence}}}
		for _, text := range x.steps {
			v.Story = append(v.Story, Line{Kind: kindStep, Text: text})
		}
		if got := adviceFor(v); got != x.want {
			t.Errorf("%s with %q: got %q, want %q", x.experiment, x.steps, got.cause, x.want.cause)
		}
	}
}

package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/risk"
)

// view is the data for the page template.
type view struct {
	Verdict, Class, Sentence string // the headline, its CSS class and its explanation
	Title, Subtitle          string
	Command                  string // repeats the run
	Facts                    []fact
	Tiles                    []fact
	Checkers, Idle           []checker // those that checked something, and the others
	Failures                 []failure // one for each violation
	Risks                    []fact    // what each fault has put at risk
	End                      float64   // end of the time axis, in milliseconds
	Ticks                    []tick    // labels of the time axis
	Phases                   []mark
	Bands                    []band  // faults
	FaultKeys                []key   // legend of Bands
	Rate                     rate    // plot of the throughput
	Latency                  latency // plot of the latency
	Groups                   []group // lanes of the timeline
	Notes                    []string
}

type fact struct{ Name, Value, Class string }

// key is an entry of a legend. Class gives its swatch the color of what it names.
type key struct{ Name, Class string }

// tick is a label on an axis. At is in percent of the axis length.
type tick struct {
	At   float64
	Text string
}

// mark is a labeled point in time.
type mark struct {
	At, Percent float64
	Name        string
	Class       string
}

// band is a fault, drawn as shading across all lanes.
type band struct {
	From, Length, Left, Width float64
	Kind, Title               string
	Class                     string
	Row                       int
}

func ms(ns int64) float64 { return float64(ns/1000) / 1000 }

func newPage(h *history.History, r *check.Results, o Options) *view {
	end := max(h.Last, int64(time.Millisecond))
	p := &view{
		Title: h.Run.Scenario, Subtitle: fmt.Sprintf("seed %d", h.Run.Seed), Command: h.Run.Command, End: ms(end),
	}
	p.setVerdict(h, r)
	p.addFacts(h, r)
	for _, c := range r.Checkers {
		if c.Valid == check.False {
			p.Failures = append(p.Failures, newFailure(h, &c, o))
		}
		if c.Valid == check.Idle {
			p.Idle = append(p.Idle, newChecker(c))
		} else {
			p.Checkers = append(p.Checkers, newChecker(c))
		}
	}
	for i := range 11 {
		p.Ticks = append(p.Ticks, tick{At: float64(i) * 10, Text: axisLabel(end / 10 * int64(i))})
	}
	p.addPhases(h, end)
	p.addBands(h, end)
	p.addRisks(h)
	p.Rate = newRate(h, end)
	p.Latency = newLatency(h)
	p.Groups = append(p.Groups, serverGroup(h, end))
	p.Groups = append(p.Groups,
		holdGroup(h, "Owners", func(x *history.Hold) string { return x.Identity }),
		holdGroup(h, "Lock holders", func(x *history.Hold) string { return x.Lock }))
	p.Groups = slices.DeleteFunc(p.Groups, func(g group) bool { return len(g.Rows) == 0 })
	if h.Torn {
		p.Notes = append(p.Notes, "the last line of the history was incomplete and was skipped")
	}
	if n := len(h.Ops); n > PointsMax {
		p.Notes = append(p.Notes, fmt.Sprintf("the latency plot shows %s of %s operations",
			humanize.Comma(PointsMax), humanize.Comma(int64(n))))
	}
	return p
}

// addRisks lists the faults that have put a guarantee at risk. If the run requires that, it also lists
// those that have not.
func (p *view) addRisks(h *history.History) {
	required := slices.Contains(h.Run.Workload, risk.Workload)
	for _, e := range risk.Measure(h) {
		if !required && !e.Reached() {
			continue
		}
		p.Risks = append(p.Risks, fact{
			Name:  axisLabel(e.From) + " to " + axisLabel(e.To),
			Value: fmt.Sprintf("%s (%s): %v", e.Fault.Name, strings.Join(e.Fault.Targets, ", "), &e),
		})
	}
}

// addPhases marks the start of each phase. The name goes to the right of the mark, or to its left
// (class "late") if there is no room.
func (p *view) addPhases(h *history.History, end int64) {
	for _, x := range h.Phases {
		m := mark{At: ms(x.At), Percent: percent(x.At, end), Name: x.V.Name}
		if n := len(p.Phases); n > 0 {
			before := &p.Phases[n-1]
			gap, name := m.Percent-before.Percent, 100*float64(len(before.Name)+1)/pageChars
			switch {
			case gap < name && before.Percent < name:
				before.Class = "unnamed"
			// near the end, both names would fall between the two marks
			case gap < name, m.Percent > 92 && gap < 12:
				before.Class = "late"
			}
		}
		if m.Percent > 94 {
			m.Class = "late"
		}
		p.Phases = append(p.Phases, m)
	}
}

func percent(at, end int64) float64 { return float64(at) / float64(end) * 100 }

// axisLabel formats a time for the axis.
func axisLabel(ns int64) string {
	d := time.Duration(ns)
	switch {
	case ns == 0:
		return "0"
	case d < 10*time.Millisecond:
		return fmt.Sprintf("%.2f ms", float64(ns)/1e6)
	case d < time.Second:
		return fmt.Sprintf("%.0f ms", float64(ns)/1e6)
	case d < 10*time.Minute:
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	return fmt.Sprintf("%.0f min", d.Minutes())
}

func (p *view) setVerdict(h *history.History, r *check.Results) {
	broken, undecided := 0, 0
	for _, c := range r.Checkers {
		switch c.Valid {
		case check.False:
			broken++
		case check.Unknown:
			undecided++
		}
	}
	switch {
	case r.TooSlow:
		p.Verdict, p.Class = "The machine was too slow to judge", "unknown"
		p.Sentence = "The run missed a time limit while the machine held up the test itself. Repeat it with less load on the machine."
	case r.ExpectedToFail && r.Passed:
		p.Verdict, p.Class = "Expected violation found", "good"
		p.Sentence = "This run violates a guarantee on purpose, and the checkers detected it."
	case r.ExpectedToFail && r.Valid == check.False:
		p.Verdict, p.Class = "A guarantee was violated", "bad"
		p.Sentence = fmt.Sprintf("Only %s should report a violation in this run, but another checker did not pass.",
			strings.Join(h.Run.Breaks, " or "))
	case r.ExpectedToFail:
		p.Verdict, p.Class = "Expected violation not found", "bad"
		p.Sentence = "This run violates a guarantee on purpose, but no checker detected it. The test itself is faulty."
	case r.Valid == check.True:
		p.Verdict, p.Class = "All checks passed", "good"
		p.Sentence = fmt.Sprintf("%s operations, %s, %s.", humanize.Comma(int64(r.Ops)), r.Faults, plural(len(h.Run.Servers), "server"))
	case r.Valid == check.Unknown:
		p.Verdict, p.Class = "Inconclusive", "unknown"
		p.Sentence = fmt.Sprintf("%s could not decide. An inconclusive run does not pass.", plural(undecided, "checker"))
	default:
		p.Verdict, p.Class = "A guarantee was violated", "bad"
		p.Sentence = fmt.Sprintf("%s found a violation.", plural(broken, "checker"))
	}
	if r.Valid == check.True && r.Faults.Injected > 0 {
		p.Sentence = fmt.Sprintf("%s operations on %s, with %s. An operation may fail or time out during a fault; that is no violation.",
			humanize.Comma(int64(r.Ops)), plural(len(h.Run.Servers), "server"), r.Faults)
	}
}

func plural(n int, what string) string {
	if n == 1 {
		return "one " + what
	}
	return humanize.Comma(int64(n)) + " " + what + "s"
}

func (p *view) addFacts(h *history.History, r *check.Results) {
	run := &h.Run
	add := func(name, value string) {
		if value != "" {
			p.Facts = append(p.Facts, fact{Name: name, Value: value})
		}
	}
	if run.Tier > 0 {
		add("tier", [...]string{"", "1, virtual time", "2, processes", "3, hosts"}[min(run.Tier, 3)])
	}
	if !run.Started.IsZero() {
		add("started", run.Started.UTC().Format("2006-01-02 15:04:05 UTC"))
	}
	add("duration", time.Duration(h.Last).Round(time.Millisecond).String())
	add("servers", strings.Join(run.Servers, ", "))
	add("members", strings.Join(run.Members, ", "))
	add("workload", strings.Join(run.Workload, ", "))
	add("faults", strings.Join(run.Faults, ", "))
	add("injected", r.Faults.String())
	add("not injected", strings.Join(r.Faults.Missing, ", "))
	add("mutant", run.Mutant)
	add("version", run.Version)
	add("commit", run.Commit)
	add("go", run.Go)
	add("kernel", run.Kernel)
	tile := func(name, value, class string) { p.Tiles = append(p.Tiles, fact{name, value, class}) }
	tile("operations", humanize.Comma(int64(r.Ops)), "")
	tile("ok", humanize.Comma(int64(r.OK)), "ok")
	tile("failed", humanize.Comma(int64(r.Fail)), "fail")
	tile("unknown", humanize.Comma(int64(r.Unknown)), "info")
	tile("faults", humanize.Comma(int64(r.Faults.Injected)), "")
	terms := map[uint64]bool{}
	for _, s := range h.Servers {
		if s.V.Term > 0 {
			terms[s.V.Term] = true
		}
	}
	tile("terms", fmt.Sprint(len(terms)), "")
	tile("longest gap between ok results", axisLabel(longestGap(h)), "")
	if all, byFollowers := countLookups(h); all > 0 {
		tile("follower reads", fmt.Sprintf("%.0f %%", float64(byFollowers)/float64(all)*100), "")
	}
}

// longestGap returns the longest time between two successful results.
func longestGap(h *history.History) (longest int64) {
	var ends []int64
	for i := range h.Ops {
		if h.Ops[i].Outcome == history.OutcomeOK {
			ends = append(ends, h.Ops[i].End)
		}
	}
	slices.Sort(ends)
	for i := 1; i < len(ends); i++ {
		longest = max(longest, ends[i]-ends[i-1])
	}
	return longest
}

// countLookups counts the lookups whose result names a server, and those that a follower served
// locally.
func countLookups(h *history.History) (all, byFollowers int) {
	for i := range h.Ops {
		if a := &h.Ops[i].Answer; h.Ops[i].F == history.Lookup && a.Read != nil {
			all++
			if a.Read.Role == "follower" {
				byFollowers++
			}
		}
	}
	return all, byFollowers
}

// faultSpan is a fault with its start and end time.
type faultSpan struct {
	f        *history.Timed[history.Fault]
	from, to int64
}

// title describes the fault in full, for a tooltip.
func (s faultSpan) title() string {
	// These are seconds with two decimals, as berth fault run prints them.
	from, to := time.Duration(s.from).Seconds(), time.Duration(s.to).Seconds()
	t := fmt.Sprintf("%s %s from %.2fs to %.2fs", s.f.V.Kind, strings.Join(s.f.V.Targets, " "), from, to)
	if s.f.V.Detail != "" {
		t += ": " + s.f.V.Detail
	}
	return t
}

// faultSpans returns all faults, sorted by the time at which their injection began. A fault without
// an end event lasts until end.
func faultSpans(h *history.History, end int64) []faultSpan {
	open := map[uint64]*history.Timed[history.Fault]{}
	var spans []faultSpan
	for i := range h.Faults {
		f := &h.Faults[i]
		if !f.V.Ends {
			open[f.V.Fault] = f
		} else if begun := open[f.V.Fault]; begun != nil {
			spans = append(spans, faultSpan{begun, begun.At - begun.V.Took, f.At})
			delete(open, f.V.Fault)
		}
	}
	for _, f := range open { // any order
		spans = append(spans, faultSpan{f, f.At - f.V.Took, end})
	}
	slices.SortFunc(spans, func(a, b faultSpan) int {
		return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.f.V.Fault, b.f.V.Fault))
	})
	return spans
}

// addBands lays out the faults in as few rows as possible without overlapping bands or labels, and
// in at most bandRowsMax rows.
func (p *view) addBands(h *history.History, end int64) {
	spans := faultSpans(h, end)
	classes := map[string]string{} // by kind
	var rows []int64               // time until which each row is occupied
	for _, s := range spans {
		kind := s.f.V.Kind
		if classes[kind] == "" {
			classes[kind] = fmt.Sprintf("f%d", len(classes)%faultColors)
			p.FaultKeys = append(p.FaultKeys, key{kind, classes[kind]})
		}
		b := band{
			From: ms(s.from), Length: max(ms(s.to-s.from), p.End/2000),
			Left: percent(s.from, end), Width: max(percent(s.to-s.from, end), 0.15),
			Kind: faultLabel(s.f), Class: classes[kind],
		}
		b.Title = s.title()
		b.Row = slices.IndexFunc(rows, func(until int64) bool { return until <= s.from })
		switch {
		case b.Row >= 0:
		case len(rows) < bandRowsMax:
			b.Row = len(rows)
			rows = append(rows, 0)
		default: // no room for the label; the tooltip still has it
			b.Row, b.Kind = slices.Index(rows, slices.Min(rows)), ""
		}
		rows[b.Row] = max(rows[b.Row], s.to, s.from+end/pageChars*int64(len(b.Kind)))
		p.Bands = append(p.Bands, b)
	}
}

const (
	// bandRowsMax limits the rows of faults. pageChars is the page width in characters.
	bandRowsMax, pageChars = 6, 160
	// targetsMax limits the number of targets listed in a fault's label.
	targetsMax = 3
	// faultColors is the number of colors that style.css has for kinds of faults.
	faultColors = 6
)

// faultLabel returns a short label for a fault.
func faultLabel(f *history.Timed[history.Fault]) string {
	if n := len(f.V.Targets); n > targetsMax {
		return fmt.Sprintf("%s %d hosts", f.V.Kind, n)
	}
	return strings.TrimSpace(f.V.Kind + " " + strings.Join(f.V.Targets, " "))
}

// BandRows returns the number of rows that the faults occupy.
func (p *view) BandRows() int {
	n := 0
	for _, b := range p.Bands {
		n = max(n, b.Row+1)
	}
	return n
}

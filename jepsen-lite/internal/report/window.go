package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

// failure is a violation, with the window of the history that shows it.
type failure struct {
	check.Result
	Order  string // file with the linearizability visualization, if any
	Window []lane
	Keys   []key // legend of Window
	From   string
	To     string
	Height int
}

// lane is one row of a window: a client, a member, a server, a stream or a fault.
type lane struct {
	Name string
	Y    int
	Bars []bar
}

// bar is one operation, hold or fault in a lane.
type bar struct {
	X, Width    float64
	Class       string
	Text, Title string
	Anchor      string  // "start" or "end": the end of the text that is at TextX
	TextX       float64 // in percent
	Named       bool    // part of the violation
}

// The size of a window in SVG units, and its limits on operations and faults.
const windowWidth, laneHeight, windowOps, windowFaults = 1000, 34, 60, 12

func newFailure(h *history.History, r *check.Result, o Options) failure {
	f := failure{Result: *r, Order: o.Orders[r.Subject]}
	named := map[uint64]bool{}
	for _, op := range r.Ops {
		named[op] = true
	}
	from, to := r.From, min(r.To, h.Last)
	margin := max((to-from)/10, 1000)
	if from == to { // a single instant: show its surroundings
		margin = int64(time.Second)
	}
	from, to = max(0, from-margin), to+margin
	lanes := map[string][]bar{}
	x := func(ns int64) float64 {
		return min(windowWidth, max(0, float64(ns-from)/float64(to-from)*windowWidth))
	}
	add := func(lane string, b bar, begin, end int64) {
		b.X = x(begin)
		b.Width = max(x(end)-b.X, 2)
		b.TextX, b.Anchor = b.X/windowWidth*100, "start"
		if b.X > windowWidth*0.7 {
			b.TextX, b.Anchor = (b.X+b.Width)/windowWidth*100, "end"
		}
		lanes[lane] = append(lanes[lane], b)
	}
	var around []*history.Op
	for i := range h.Ops {
		op := &h.Ops[i]
		inWindow := op.Begin <= to && op.End >= from
		hasSubject := len(r.Ops) > 0 && len(r.Subject) > 0
		if named[op.Op] || (hasSubject && subjectOf(op) == strings.TrimPrefix(r.Subject, "lock ") && inWindow) {
			around = append(around, op)
		}
	}
	// the violation's operations first, so that they are kept
	slices.SortStableFunc(around, func(a, b *history.Op) int {
		return cmp.Or(cmp.Compare(btoi(named[b.Op]), btoi(named[a.Op])), cmp.Compare(a.Begin, b.Begin))
	})
	for _, op := range around[:min(len(around), windowOps)] {
		class := [...]string{"info", "ok", "fail"}[op.Outcome]
		b := bar{Class: class, Title: describeOp(op), Named: named[op.Op]}
		if b.Named {
			b.Text = string(op.F) + " " + describeResult(op)
		}
		add(op.Client, b, op.Begin, op.End)
	}
	if r.Checker == "owner" || r.Checker == "lock" || r.Checker == "fence" {
		var holds []*history.Hold
		for i := range h.Holds {
			if v := &h.Holds[i].V; v.Identity+v.Lock == r.Subject && v.From <= to && v.To >= from {
				holds = append(holds, v)
			}
		}
		for _, v := range mergeHolds(holds) {
			// Give each epoch its own lane, so that two holds of one member do not hide each other.
			laneName := fmt.Sprintf("%s\x00%020d", v.Member, v.Epoch)
			held := bar{Class: "hold", Title: describeHold(&v), Text: fmt.Sprintf("epoch %d", v.Epoch), Named: true}
			add(laneName, held, v.From, v.To)
		}
	}
	addSubjectLanes(h, r, from, to, add)
	if len(lanes) > 0 {
		spans := slices.DeleteFunc(faultSpans(h, h.Last), func(s faultSpan) bool { return s.from > to || s.to < from })
		for i, s := range spans[max(0, len(spans)-windowFaults):] { // the \x00 prefix sorts these lanes first
			add(fmt.Sprintf("\x00%020d", i), bar{Class: "fault", Title: s.title(), Text: faultLabel(s.f)}, s.from, s.to)
		}
	}
	names := make([]string, 0, len(lanes))
	for name := range lanes { // any order
		names = append(names, name)
	}
	slices.Sort(names)
	for i, name := range names {
		actor, _, _ := strings.Cut(name, "\x00")
		hideOverlappingText(lanes[name])
		f.Window = append(f.Window, lane{Name: cmp.Or(actor, "fault"), Y: i * laneHeight, Bars: lanes[name]})
	}
	f.From, f.To, f.Height = formatTime(from), formatTime(to), len(names)*laneHeight
	f.Keys = windowKeys(f.Window)
	return f
}

// barKeys names each class of bars.
var barKeys = []key{
	{"operation: ok", "ok"}, {"operation: failed", "fail"}, {"operation: unknown outcome", "info"},
	{"hold", "hold"}, {"fault", "fault"}, {"event", "event"}, {"crash", "crash"},
	{"leader", "leader"}, {"follower", "follower"}, {"other role", "other"}, {"paused", "stopped"}, {"down", "down"},
}

// windowKeys returns the legend for the bars that a window has.
func windowKeys(window []lane) (keys []key) {
	drawn := map[string]bool{}
	for _, l := range window {
		for _, b := range l.Bars {
			drawn[b.Class] = true
		}
	}
	for _, k := range barKeys {
		if drawn[k.Class] {
			keys = append(keys, k)
		}
	}
	return keys
}

// charWidth is the maximum width of a character, in percent of a window on a wide page.
const charWidth = 0.75

// hideOverlappingText removes the labels in a lane that would overlap others. Labels of the
// violation's bars take priority.
func hideOverlappingText(bars []bar) {
	type part struct{ from, to float64 }
	var taken []part
	for _, named := range []bool{true, false} {
		for i := range bars {
			b := &bars[i]
			if b.Named != named || b.Text == "" {
				continue
			}
			p := part{b.TextX, b.TextX + charWidth*float64(len(b.Text))}
			if b.Anchor == "end" {
				p = part{2*p.from - p.to, p.from}
			}
			if slices.ContainsFunc(taken, func(o part) bool { return p.from < o.to && o.from < p.to }) {
				b.Text = ""
				continue
			}
			taken = append(taken, p)
		}
	}
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

func subjectOf(op *history.Op) string { return op.Identity + op.Lock }

// describeResult summarizes op's result in a few words.
func describeResult(op *history.Op) string {
	a := &op.Answer
	switch {
	case op.Outcome != history.OutcomeOK:
		return cmp.Or(a.Reason, op.Outcome.String())
	case a.Phase == history.Settled:
		return fmt.Sprintf("→ %s, epoch %d", a.Member, a.Epoch)
	case a.Token != 0:
		return fmt.Sprintf("→ token %d", a.Token)
	case op.F == history.Remove && a.Epoch != 0:
		return fmt.Sprintf("epoch %d", a.Epoch)
	}
	return strings.TrimSpace("→ " + cmp.Or(a.Phase, "ok"))
}

// describeOp describes op in full, for a tooltip.
func describeOp(op *history.Op) string {
	end := "with no result"
	if op.End != history.Never {
		end = fmt.Sprintf("to %s (%s)", formatTime(op.End), formatTime(op.End-op.Begin))
	}
	s := fmt.Sprintf("%d: %s %s %s by %s, from %s %s", op.Op, op.F, subjectOf(op), describeResult(op), op.Client, formatTime(op.Begin), end)
	if r := op.Answer.Read; r != nil {
		s += fmt.Sprintf("; served by %s at index %d", r.Server, r.Index)
	}
	return s
}

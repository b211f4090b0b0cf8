package report

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// group is a titled set of rows in the timeline.
type group struct {
	Title, Legend string
	Rows          []row
	More          string
	Keys          []key
}

// row is one lane of the timeline.
type row struct {
	Name  string
	Spans []span
	Marks []span
	Terms []mark // labels at which the server becomes leader
}

// span is a rectangle in a row. From and Length are in milliseconds. Y and H are in percent of the
// row's height.
type span struct {
	From, Length, Y, H float64
	Class, Title       string
	text               string // short label
}

// serverGroup returns the rows that show each server's roles, terms, read leases and downtime.
func serverGroup(h *history.History, end int64) group {
	g := group{Title: "Servers", Legend: "role by color, with the read lease below it; pauses and downtime on top"}
	names := slices.Clone(h.Run.Servers)
	by := map[string][]*history.Timed[history.Server]{}
	for i := range h.Servers {
		s := &h.Servers[i]
		if by[s.V.Name] == nil && !slices.Contains(names, s.V.Name) {
			names = append(names, s.V.Name)
		}
		by[s.V.Name] = append(by[s.V.Name], s)
	}
	slices.Sort(names)
	for _, name := range names {
		r := row{Name: name}
		r.addRoles(by[name], end)
		r.addLeases(by[name], end)
		r.addDowntime(h, name, end)
		if len(r.Spans)+len(r.Marks) > 0 {
			g.Rows = append(g.Rows, r)
		}
	}
	g.Keys = []key{
		{"leader", "leader"}, {"follower", "follower"}, {"other role", "other"},
		{"read lease", "lease"}, {"paused", "stopped"}, {"down", "down"},
	}
	return g
}

// addRoles merges a server's status reports into spans of one role and term. It leaves a gap where
// the server stopped reporting.
func (r *row) addRoles(list []*history.Timed[history.Server], end int64) {
	gapMax := max(end/100, int64(500*time.Millisecond), 5*medianInterval(list)/2)
	for i := 0; i < len(list); {
		first, last := list[i], list[i]
		for i++; i < len(list) && list[i].V.Role == first.V.Role && list[i].V.Term == first.V.Term && list[i].At-last.At < gapMax; i++ {
			last = list[i]
		}
		until := last.At
		if i < len(list) && list[i].At-last.At < gapMax {
			until = list[i].At
		}
		if first.V.Role == "leader" && until-first.At > end/40 { // the label fits
			r.Terms = append(r.Terms, mark{At: ms(first.At), Percent: percent(first.At, end), Name: fmt.Sprintf("term %d", first.V.Term)})
		}
		class := "other"
		if first.V.Role == "leader" || first.V.Role == "follower" {
			class = first.V.Role
		}
		r.Spans = append(r.Spans, span{
			ms(first.At), max(ms(until-first.At), ms(end)/3000), 18, 44, class,
			fmt.Sprintf("%s: %s of term %d, from %s to %s, applied %d to %d",
				r.Name, first.V.Role, first.V.Term, formatTime(first.At), formatTime(until), first.V.Applied, last.V.Applied),
			fmt.Sprintf("%s of term %d", first.V.Role, first.V.Term),
		})
	}
}

// medianInterval returns the median time between a server's status reports. The simulator polls
// less often than a run with real processes.
func medianInterval(list []*history.Timed[history.Server]) int64 {
	var times []int64
	for i := 1; i < len(list); i++ {
		times = append(times, list[i].At-list[i-1].At)
	}
	if len(times) == 0 {
		return 0
	}
	slices.Sort(times)
	return times[len(times)/2]
}

// addLeases merges a server's overlapping read leases into spans.
func (r *row) addLeases(list []*history.Timed[history.Server], end int64) {
	for i := 0; i < len(list); {
		first := list[i]
		i++
		if first.V.LeaseUntil <= first.At {
			continue
		}
		until := first.V.LeaseUntil
		for ; i < len(list) && list[i].At <= until && list[i].V.LeaseUntil > 0; i++ {
			until = max(until, list[i].V.LeaseUntil)
		}
		until = min(until, end)
		title := fmt.Sprintf("%s: read lease from %s to %s", r.Name, formatTime(first.At), formatTime(until))
		r.Spans = append(r.Spans, span{ms(first.At), ms(until - first.At), 70, 14, "lease", title, ""})
	}
}

// addDowntime overlays the row with the times at which its process was paused or down.
func (r *row) addDowntime(h *history.History, name string, end int64) {
	since, class := int64(-1), ""
	draw := func(until int64) {
		if since >= 0 {
			title := fmt.Sprintf("%s: %s from %s to %s", name, class, formatTime(since), formatTime(until))
			r.Marks = append(r.Marks, span{ms(since), max(ms(until-since), ms(end)/2000), 10, 80, class, title, class})
		}
		since = -1
	}
	for i := range h.Processes {
		p := &h.Processes[i]
		if p.V.Name != name {
			continue
		}
		switch p.V.What {
		case history.ProcessStop:
			draw(p.At)
			since, class = p.At, "stopped"
		case history.ProcessKill, history.ProcessExit, history.ProcessCrash:
			if since < 0 || class != "down" {
				draw(p.At)
				since, class = p.At, "down"
			}
		case history.ProcessGoOn, history.ProcessStart, history.ProcessReady:
			draw(p.At)
		}
	}
	draw(end)
}

func formatTime(ns int64) string { return time.Duration(ns).Round(10 * time.Microsecond).String() }

// holderColors is the number of colors that style.css has for holders.
const holderColors = 10

// holdGroup returns one row of holds for each name that of returns. Rows with overlaps come first.
// If there are too many rows, it keeps those with the most overlaps and owner changes.
func holdGroup(h *history.History, title string, of func(*history.Hold) string) group {
	g := group{Title: title, Legend: "each bar is a time in which its holder verified its hold; some verify only around requests"}
	by := map[string][]*history.Hold{}
	members := map[string]bool{}
	for i := range h.Holds {
		x := &h.Holds[i].V
		if name := of(x); name != "" {
			by[name] = append(by[name], x)
			members[x.Member] = true
		}
	}
	colours := map[string]string{}
	for i, m := range slices.Sorted(maps.Keys(members)) {
		colours[m] = fmt.Sprintf("m%d", i%holderColors)
		if i < holderColors {
			g.Keys = append(g.Keys, key{m, colours[m]})
		}
	}
	if len(members) > holderColors {
		g.Legend += fmt.Sprintf("; %d holders share the colors, so see the tooltips", len(members))
	}
	g.Keys = append(g.Keys, key{"overlap", "overlap"})
	type named struct {
		row
		overlaps, changes int
		first             float64
	}
	var rows []named
	for name, list := range by { // any order
		r := named{row: row{Name: name}}
		joined := mergeHolds(list)
		r.first = ms(joined[0].From)
		r.changes = len(joined)
		for i := range joined {
			x := &joined[i]
			if i < SpansMax {
				length := max(ms(x.To-x.From), ms(h.Last)/4000)
				r.Spans = append(r.Spans, span{ms(x.From), length, 20, 60, colours[x.Member], describeHold(x), ""})
			}
			for j := range joined[:i] {
				y := &joined[j]
				otherHolder := y.Epoch != x.Epoch || y.Member != x.Member
				mayOverlap := (x.Mode == history.Shared && y.Mode == history.Shared) || x.Mode == history.Semaphore
				if y.To > x.From && otherHolder && !mayOverlap {
					r.overlaps++
					length := max(ms(min(x.To, y.To)-x.From), ms(h.Last)/1000)
					both := describeHold(y) + ", and " + describeHold(x)
					r.Marks = append(r.Marks, span{ms(x.From), length, 6, 88, "overlap", both, ""})
				}
			}
		}
		if len(joined) > SpansMax {
			r.Name += fmt.Sprintf(", the first %d of %d", SpansMax, len(joined))
		}
		rows = append(rows, r)
	}
	slices.SortFunc(rows, func(a, b named) int {
		return cmp.Or(cmp.Compare(b.overlaps, a.overlaps), cmp.Compare(b.changes, a.changes), strings.Compare(a.Name, b.Name))
	})
	if n := len(rows); n > RowsMax {
		g.More = fmt.Sprintf("%d more rows, none with an overlap", n-RowsMax)
		if rows[RowsMax].overlaps > 0 {
			g.More = fmt.Sprintf("%d more rows, some with overlaps", n-RowsMax)
		}
		rows = rows[:RowsMax]
	}
	slices.SortStableFunc(rows, func(a, b named) int {
		return cmp.Or(cmp.Compare(b.overlaps, a.overlaps), cmp.Compare(a.first, b.first))
	})
	for _, r := range rows {
		g.Rows = append(g.Rows, r.row)
	}
	return g
}

// mergeHolds merges adjacent holds of the same holder and epoch.
func mergeHolds(list []*history.Hold) []history.Hold {
	slices.SortStableFunc(list, func(a, b *history.Hold) int { return cmp.Compare(a.From, b.From) })
	var joined []history.Hold
	last := map[string]int{} // holder and epoch to index in joined
	for _, x := range list {
		key := fmt.Sprintf("%d %d %s", x.Epoch, x.Incarnation, x.Member)
		if i, ok := last[key]; ok && x.From <= joined[i].To {
			joined[i].To = max(joined[i].To, x.To)
			joined[i].Why = cmp.Or(x.Why, joined[i].Why)
			continue
		}
		last[key] = len(joined)
		joined = append(joined, *x)
	}
	return joined
}

func describeHold(x *history.Hold) string {
	s := fmt.Sprintf("%s, epoch %d, from %s to %s", x.Member, x.Epoch, formatTime(x.From), formatTime(x.To))
	if x.Why != "" {
		s += ", " + x.Why
	}
	return s
}

package report

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// buckets is the number of time intervals in a plot.
const buckets = 120

// rate is a stacked area plot of the results per time bucket, by outcome.
type rate struct {
	Areas []area
	Most  string
}

type area struct{ Class, Path, Title string }

func newRate(h *history.History, end int64) rate {
	var counts [3][buckets]int
	for i := range h.Ops {
		op := &h.Ops[i]
		at := op.End
		if at == history.Never {
			at = op.Begin
		}
		counts[op.Outcome][min(buckets-1, int(float64(at)/float64(end)*buckets))]++
	}
	most := 1
	for i := range buckets {
		most = max(most, counts[0][i]+counts[1][i]+counts[2][i])
	}
	var below [buckets]int
	r := rate{Most: perSecond(float64(most) / (float64(end) / buckets / 1e9))}
	width := ms(end) / buckets
	for _, x := range []struct {
		outcome history.Outcome
		class   string
	}{{history.OutcomeOK, "ok"}, {history.OutcomeFail, "fail"}, {history.OutcomeUnknown, "info"}} {
		var top, bottom strings.Builder
		y := func(n int) float64 { return 100 - float64(n)/float64(most)*96 }
		for i := range buckets {
			from, to := float64(i)*width, float64(i+1)*width
			fmt.Fprintf(&top, "L%.3f %.2fL%.3f %.2f", from, y(below[i]+counts[x.outcome][i]), to, y(below[i]+counts[x.outcome][i]))
		}
		for i := buckets - 1; i >= 0; i-- {
			fmt.Fprintf(&bottom, "L%.3f %.2fL%.3f %.2f", float64(i+1)*width, y(below[i]), float64(i)*width, y(below[i]))
			below[i] += counts[x.outcome][i]
		}
		path := "M" + top.String()[1:] + bottom.String() + "Z"
		r.Areas = append(r.Areas, area{x.class, path, x.outcome.String()})
	}
	return r
}

func perSecond(n float64) string {
	switch {
	case n >= 1e6:
		return fmt.Sprintf("%.1f M/s", n/1e6)
	case n >= 1e4:
		return fmt.Sprintf("%.0f k/s", n/1e3)
	}
	return fmt.Sprintf("%.0f/s", n)
}

// latency is a scatter plot of operation latencies, with lines for the median and the 99th
// percentile of successful operations.
type latency struct {
	Points []area // one SVG path per outcome
	Named  []area // points that have a tooltip
	Lines  []area
	Grid   []tick
}

// decades is the range of the latency axis. Both bounds are powers of ten.
type decades struct{ low, high int64 }

// The widest range of the latency axis: 1 µs to 1,000 s.
const latencyLow, latencyHigh = int64(1e3), int64(1e12)

func decadesOf(ops []history.Op) decades {
	least, most := latencyHigh, latencyLow
	for i := range ops {
		if op := &ops[i]; op.End != history.Never {
			least, most = min(least, op.End-op.Begin), max(most, op.End-op.Begin)
		}
	}
	d := decades{latencyLow, latencyLow * 100}
	for d.high < latencyHigh && d.high < most {
		d.high *= 10
	}
	for d.low*10 <= least && d.low*100 < d.high {
		d.low *= 10
	}
	return d
}

// height returns the y coordinate of a latency, from 0 at the top to 100 at the bottom.
func (d decades) height(ns int64) float64 {
	l := math.Log10(float64(max(ns, 1))/float64(d.low)) / math.Log10(float64(d.high)/float64(d.low))
	return 100 - 100*min(1, max(0, l))
}

func newLatency(h *history.History) latency {
	var l latency
	d := decadesOf(h.Ops)
	classes := []string{"info", "ok", "fail"}
	paths := make([]strings.Builder, len(classes))
	var named []*history.Op
	step := max(1, len(h.Ops)/PointsMax+1)
	if len(h.Ops) <= PointsMax {
		step = 1
	}
	var all [buckets][]int64
	for i := range h.Ops {
		op := &h.Ops[i]
		if op.End == history.Never {
			named = append(named, op)
			continue
		}
		took := op.End - op.Begin
		if op.Outcome == history.OutcomeOK {
			n := min(buckets-1, int(float64(op.End)/float64(max(1, h.Last))*buckets))
			all[n] = append(all[n], took)
		}
		if op.Outcome != history.OutcomeOK && len(named) < NamedMax/2 {
			named = append(named, op)
			continue
		}
		if i%step == 0 {
			fmt.Fprintf(&paths[op.Outcome], "M%.3f %.2fh0", ms(op.End), d.height(took))
		}
	}
	for _, o := range []history.Outcome{history.OutcomeOK, history.OutcomeFail, history.OutcomeUnknown} {
		if s := paths[o].String(); s != "" {
			l.Points = append(l.Points, area{classes[o], s, o.String()})
		}
	}
	named = append(named, slowest(h.Ops, NamedMax/2)...)
	for _, op := range named[:min(len(named), NamedMax)] {
		at, took := op.End, op.End-op.Begin
		if at == history.Never {
			at, took = op.Begin, d.high
		}
		l.Named = append(l.Named, area{classes[op.Outcome], fmt.Sprintf("M%.3f %.2fh0", ms(at), d.height(took)), describeOp(op)})
	}
	l.Lines = []area{{"p99", d.quantiles(all, h.Last, 0.99), "99th percentile"}, {"p50", d.quantiles(all, h.Last, 0.5), "median"}}
	for ns := d.low; ns <= d.high; ns *= 10 {
		l.Grid = append(l.Grid, tick{d.height(ns), latencyLabel(ns)})
	}
	return l
}

func latencyLabel(ns int64) string {
	switch {
	case ns < 1e6:
		return fmt.Sprintf("%d µs", ns/1e3)
	case ns < 1e9:
		return fmt.Sprintf("%d ms", ns/1e6)
	}
	return fmt.Sprintf("%d s", ns/1e9)
}

// slowest returns the n slowest successful operations.
func slowest(ops []history.Op, n int) []*history.Op {
	var list []*history.Op
	for i := range ops {
		if ops[i].End != history.Never && ops[i].Outcome == history.OutcomeOK {
			list = append(list, &ops[i])
		}
	}
	slices.SortFunc(list, func(a, b *history.Op) int { return int(min(1, max(-1, (b.End-b.Begin)-(a.End-a.Begin)))) })
	return list[:min(n, len(list))]
}

// quantiles returns an SVG path for quantile q, with gaps at empty buckets.
func (d decades) quantiles(all [buckets][]int64, end int64, q float64) string {
	var b strings.Builder
	command := "M"
	width := ms(end) / buckets
	for i := range all {
		list := all[i]
		if len(list) == 0 {
			command = "M"
			continue
		}
		slices.Sort(list)
		y := d.height(list[min(len(list)-1, int(q*float64(len(list))))])
		fmt.Fprintf(&b, "%s%.3f %.2fL%.3f %.2f", command, float64(i)*width, y, float64(i+1)*width, y)
		command = "L"
	}
	return b.String()
}

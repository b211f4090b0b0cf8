package rebalance

import (
	"math"
	"slices"
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
)

const (
	// windowTTLs is for how many member TTLs a figure counts. Members send four per TTL, which makes
	// samplesMax.
	windowTTLs, samplesMax = 6, 24
	// samplesMin is how many figures it takes to estimate their noise.
	samplesMin = 8
	// standardErrors is the half-width of the interval in which a member's true cost is assumed to
	// lie. One spike, however high, raises the mean by one standard error.
	standardErrors = 2.5
	// costRatioMax bounds how far a member's cost per identity counts as above or below the median.
	// So a wrong figure can neither empty nor flood a member.
	costRatioMax = 2
)

// Report is one load figure of a member.
type Report struct {
	Member placement.Incarnation
	At     lease.Instant
	Load   float64
	// Owned is the number of the member's settled placements, of all kinds.
	Owned uint32
}

// history holds a member's recent figures.
type history struct {
	reports []Report      // valid ones, oldest first
	first   lease.Instant // when the member began to report valid figures
	// ignored indicates that it has sent an invalid figure, most recently at ignoredAt.
	ignored   bool
	ignoredAt lease.Instant
}

// figures holds the histories of the members that report their load.
type figures map[placement.Incarnation]*history

// add records a report, and reports whether its figure is valid.
func (f figures) add(r Report) bool {
	h := f[r.Member]
	if h == nil {
		h = &history{}
		f[r.Member] = h
	}
	if valid := r.Load >= 0 && r.Load <= placement.ReportedLoadMax; !valid { // NaN fails both
		h.ignored, h.ignoredAt = true, r.At
		return false
	}
	if len(h.reports) == 0 {
		h.first = r.At
	}
	if len(h.reports) == samplesMax {
		h.reports = slices.Delete(h.reports, 0, 1)
	}
	h.reports = append(h.reports, r)
	return true
}

// dropBefore discards what was reported before t.
func (f figures) dropBefore(t lease.Instant) {
	for inc, h := range f { // any order: each is handled alone
		h.reports = slices.DeleteFunc(h.reports, func(r Report) bool { return r.At < t })
		h.ignored = h.ignored && h.ignoredAt >= t
		if !h.ignored && len(h.reports) == 0 {
			delete(f, inc)
		}
	}
}

// gathering reports whether the member has begun to report, but not yet enough. A member that
// reports rarely holds nothing up after the first window.
func (h *history) gathering(now lease.Instant, window time.Duration) bool {
	return h != nil && len(h.reports) > 0 && len(h.reports) < samplesMin && now < h.first.Add(window)
}

// mean returns the mean figure. ok is false if there is none.
func (h *history) mean() (mean float64, ok bool) {
	if h == nil || len(h.reports) == 0 {
		return 0, false
	}
	for _, r := range h.reports {
		mean += r.Load
	}
	return mean / float64(len(h.reports)), true
}

// cost is an estimate of the load that one identity causes on a member.
type cost struct{ mean, margin float64 }

// cost returns the ratio estimate of the member's load per identity. ok is false if the member has
// reported too little, or has owned nothing.
func (h *history) cost() (c cost, ok bool) {
	if h == nil || len(h.reports) < samplesMin {
		return c, false
	}
	var load, owned, squares float64
	for _, r := range h.reports {
		load, owned = load+r.Load, owned+float64(r.Owned)
	}
	if owned == 0 {
		return c, false
	}
	c.mean = load / owned
	for _, r := range h.reports {
		residual := r.Load - c.mean*float64(r.Owned)
		squares += residual * residual
	}
	n := float64(len(h.reports))
	c.margin = standardErrors * math.Sqrt(squares*n/(n-1)) / owned
	return c, true
}

// weights returns the weights under which equal shares mean equal load: each member's own weight,
// divided by its cost per identity relative to the median. A member without a usable figure has the
// median cost. weights returns nil if fewer than two members have one.
//
// Of the costs that a member's figures allow, it takes the one that calls for the fewest moves. So
// only an imbalance that stands out from the noise changes the shares.
func (f figures) weights(members []*placement.Member, owned func(*placement.Member) uint32) map[placement.Incarnation]uint32 {
	type reporter struct {
		cost
		index   int
		density float64 // identities per unit of weight
	}
	var reporters []reporter
	var levels []float64 // load per unit of weight
	for i, m := range members {
		if c, ok := f[m.Incarnation].cost(); ok {
			r := reporter{c, i, float64(owned(m)) / float64(m.Weight)}
			reporters, levels = append(reporters, r), append(levels, r.mean*r.density)
		}
	}
	if len(reporters) < 2 {
		return nil
	}
	level, costs := median(levels), make([]float64, len(reporters))
	for i, r := range reporters {
		costs[i] = r.mean
		if r.density > 0 {
			costs[i] = min(max(level/r.density, r.mean-r.margin), r.mean+r.margin)
		}
	}
	exact := make([]float64, len(members))
	for i, m := range members {
		exact[i] = float64(m.Weight)
	}
	typical := median(costs)
	for i, r := range reporters {
		if costs[i] != typical { // both may be zero
			exact[r.index] /= min(max(costs[i]/typical, 1.0/costRatioMax), costRatioMax)
		}
	}
	scale, weights := placement.WeightMax/slices.Max(exact), make(map[placement.Incarnation]uint32, len(members))
	for i, m := range members {
		weights[m.Incarnation] = uint32(max(1, math.Round(exact[i]*scale)))
	}
	return weights
}

// median returns the middle value, or the lower of the middle two.
func median(values []float64) float64 {
	return slices.Sorted(slices.Values(values))[(len(values)-1)/2]
}

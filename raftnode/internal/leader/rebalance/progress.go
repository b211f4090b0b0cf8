package rebalance

import (
	"math"
	"slices"
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
)

const (
	// A round has helped if it leaves less than this part of the imbalance.
	helpedBelow = 0.9
	// The first shortBackoffs rounds that do not help cost one window each, because a round that has
	// moved a busy identity by chance is often corrected by the next. After that, a backoff lasts
	// longBackoffWindows, and doubles. With fewer short ones, fleets with a few heavy keys or a shifting
	// load often stay uneven. With more, futile rounds would last about ten minutes by default.
	shortBackoffs, longBackoffWindows = 5, 32
	// The load has changed if the imbalance has grown or shrunk by changeFactor, and by changeMin.
	changeFactor, changeMin = 1.5, 0.05
)

// progress checks whether a kind's rounds even out its load figures. It covers the rounds since the
// kind was last even, or its members or its load changed.
type progress struct {
	imbalance float64       // when the latest round began, or was judged
	judgeAt   lease.Instant // when the figures reflect that round; zero if none waits for that
	misses    int           // rounds that have not helped
	until     lease.Instant // the end of the backoff
	// result is the distribution that the latest round left.
	result []MemberStatus
	// firstMoved is the lowest epoch that these rounds have given to an identity, or zero.
	firstMoved placement.Epoch
}

// judge starts a backoff if the latest round has not helped, and ends it if the load has changed.
func (p *progress) judge(now lease.Instant, imbalance float64, even bool, window time.Duration) {
	switch {
	case now < p.judgeAt:
	case p.judgeAt != 0 && even:
		*p = progress{}
	case p.judgeAt != 0:
		if imbalance >= helpedBelow*p.imbalance {
			p.misses++
			p.until = now.Add(p.backoff(window))
		}
		p.imbalance, p.judgeAt = imbalance, 0
	case p.misses > 0 && max(imbalance, p.imbalance) > changeFactor*min(imbalance, p.imbalance)+changeMin:
		*p = progress{}
	}
}

func (p *progress) backoff(window time.Duration) time.Duration {
	if p.misses <= shortBackoffs {
		return window
	}
	return longBackoffWindows * window << min(p.misses-shortBackoffs-1, doublingsMax)
}

// forgiveDrift discards the misses if placements or removals have changed a member's count by more
// than within percent since the latest round. That imbalance is new, so it is not the round's fault.
func (p *progress) forgiveDrift(members []MemberStatus, within uint32) {
	similar := func(then, now MemberStatus) bool {
		drift := math.Abs(float64(now.Owned) - float64(then.Owned))
		return drift <= max(1, float64(then.Owned)*float64(within)/100)
	}
	if p.result != nil && !slices.EqualFunc(p.result, members, similar) {
		*p = progress{firstMoved: p.firstMoved}
	}
}

// loadImbalance returns the root mean square of how far the members' load figures are from their
// shares. For example, it is 0.2 if two members of equal weight report 80 and 120.
func loadImbalance(members []MemberStatus) float64 {
	var total, weights, squares, n float64
	for _, m := range members {
		if m.HasLoad {
			total += m.Load
			weights += float64(m.Member.Weight)
		}
	}
	if total == 0 {
		return 0
	}
	for _, m := range members {
		if m.HasLoad {
			deviation := m.Load/total*weights/float64(m.Member.Weight) - 1
			squares += deviation * deviation
			n++
		}
	}
	return math.Sqrt(squares / n)
}

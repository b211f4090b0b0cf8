package lease

import (
	"slices"
	"time"

	"github.com/berth/berth/placement"
)

const (
	// brakeWindow is how long a death delays the takeover from other members.
	brakeWindow = 15 * time.Second
	// brakeDelay is as long as a default lease takes to expire.
	brakeDelay = 6250 * time.Millisecond
)

// Brake delays the takeover from a dead member if another one has just died (T6). An identity that
// kills its owner would otherwise kill all members before the first has restarted. The zero value is
// ready for use. It is not safe for concurrent use.
type Brake struct {
	deaths []memberDeath // oldest first
}

type memberDeath struct {
	name  placement.MemberID
	kinds []string
	at    Instant
}

// RecordDeath records that the leader is ending m, which has not left by itself.
func (b *Brake) RecordDeath(m *placement.Member, now Instant) {
	b.prune(now)
	b.deaths = append(b.deaths, memberDeath{m.ID, m.Kinds, now})
}

// Delays reports whether the takeover from m, which has had no stream since broke, must still wait.
func (b *Brake) Delays(m *placement.Member, broke, now Instant) bool {
	if now >= broke.Add(brakeDelay) {
		return false
	}
	b.prune(now)
	return slices.ContainsFunc(b.deaths, func(d memberDeath) bool {
		return d.name != m.ID && slices.ContainsFunc(d.kinds, m.Hosts)
	})
}

func (b *Brake) prune(now Instant) {
	for len(b.deaths) > 0 && now >= b.deaths[0].at.Add(brakeWindow) {
		b.deaths = b.deaths[1:]
	}
}

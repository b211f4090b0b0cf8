package rebalance

import (
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
)

// trialShare is the part of a share that a round may give to any member that is not on trial.
const trialShare = 0.15

// trial checks whether a member serves the keys that it last got. A slow or unreachable member
// looks as idle as one whose keys are idle, and only its rate after some moves tells them apart.
// The zero value is a trial that has ended.
type trial struct {
	before, kindBefore float64       // the member's and the kind's rate before the moves
	rise               float64       // what the keys that have arrived should add
	until              lease.Instant // when it ends whatever the rate is
	// overdue indicates that the rates reflect the moves, and the member's has not risen.
	overdue bool
}

// arrival is what a planned move adds to the trial of its target, if it arrives.
type arrival struct {
	trial *trial
	rate  float64
}

// recordArrival adds an identity that has arrived to the trial of its new owner.
func (r *requestState) recordArrival(id placement.Identity) {
	if a, ok := r.arrivals[id]; ok {
		a.trial.rise += a.rate
		delete(r.arrivals, id)
	}
}

// startTrials starts a trial for each member whose rate the plan has raised.
func (s *requestSpread) startTrials(now lease.Instant, longest time.Duration) {
	for _, m := range s.members {
		if m.rate > m.measured.mean {
			*m.trial = trial{before: m.measured.mean, kindBefore: s.rate, until: now.Add(longest)}
		}
	}
}

// judgeTrials ends the trials that have passed or expired. The rates must reflect the latest moves.
func (s *requestSpread) judgeTrials(now lease.Instant) {
	for _, m := range s.members {
		if now >= m.trial.until || s.passesTrial(m) {
			*m.trial = trial{}
		} else {
			m.trial.overdue = true
		}
	}
}

// passesTrial reports whether a member serves its share, or at least half of the requests that it got.
func (s *requestSpread) passesTrial(m *requestMember) bool {
	t := m.trial
	// Growth of the whole kind is no evidence. Nor is a fall: the kind's rate also falls if a busy
	// key turns up on a member that cannot serve it.
	unmoved := t.before * max(1, s.rate/t.kindBefore)
	// At low rates, noise alone would soon reach half of the rise.
	needed := min(t.rise, max(t.rise/2, 2*m.measured.noise))
	return t.rise == 0 || m.rate >= min(s.share(m), unmoved+needed)
}

// setCeilings bounds what a plan gives to each member. One on trial gets nothing, and any other
// trialShare. One that lacks identities has a reason to be idle, so it may double its rate instead.
func (s *requestSpread) setCeilings() {
	for _, m := range s.members {
		if m.trial.overdue {
			continue
		}
		share := s.level * m.weight()
		evenCount := s.identities * m.weight() / s.weight
		lacking := share * (1 - m.identities()/evenCount)
		m.ceiling = m.rate + max(trialShare*share, min(lacking, m.rate))
	}
}

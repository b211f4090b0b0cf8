package placement

import (
	"cmp"
	"fmt"
)

// Defaults and limits of [RebalancerSettings].
const (
	// RebalanceRateDefault and RebalanceRateMax are moves per second. Every move restarts an
	// activation, so the default is gentle.
	RebalanceRateDefault, RebalanceRateMax = 100, 10_000
	// RebalanceAtOnceDefault is what one member activates concurrently by default.
	// RebalanceAtOnceMax leaves most of the cluster's table of moves to operators.
	RebalanceAtOnceDefault, RebalanceAtOnceMax = ActivatingMax, 1024
	// RebalanceWithinDefault and RebalanceWithinMax are percentages of a member's share.
	RebalanceWithinDefault, RebalanceWithinMax = 10, 100
	// RebalanceHoldBackMsMin is the leader's clock tick, and RebalanceHoldBackMsMax is a day.
	RebalanceHoldBackMsMin, RebalanceHoldBackMsMax = 100, 86_400_000
)

// ReportedLoadMax is the largest load figure that a member may report. It fits any count of bytes
// or requests.
const ReportedLoadMax = 1_000_000_000_000_000

// RebalanceBy is what the rebalancer evens out for a kind. The values are stored in the log and in
// snapshots.
type RebalanceBy string

const (
	// RebalanceByIdentities evens out the number of identities, adjusted by the members' load
	// figures. It is the default, which a kind's settings show as the empty string.
	RebalanceByIdentities RebalanceBy = "identities"
	// RebalanceByRequests evens out the rate of requests, which members count by themselves.
	RebalanceByRequests RebalanceBy = "requests"
)

// RebalancerSettings configure the leader's rebalancer for all kinds. A zero field selects its
// default.
type RebalancerSettings struct {
	// Paused keeps the rebalancer from starting moves.
	Paused bool
	// Rate is the maximum number of moves that the rebalancer starts per second.
	Rate uint32
	// AtOnce is the maximum number of its moves in progress.
	AtOnce uint32
	// Within is how far a member may deviate from its share without causing moves, in percent.
	Within uint32
	// HoldBackMs is how long a kind's members must be unchanged, and the kind uneven, before moves
	// start, in milliseconds. The default depends on the leader's member TTL.
	HoldBackMs uint32
}

// Over returns s with each zero field replaced by the corresponding field of old.
func (s RebalancerSettings) Over(old RebalancerSettings) RebalancerSettings {
	return RebalancerSettings{
		Paused: s.Paused || old.Paused, Rate: cmp.Or(s.Rate, old.Rate), AtOnce: cmp.Or(s.AtOnce, old.AtOnce),
		Within: cmp.Or(s.Within, old.Within), HoldBackMs: cmp.Or(s.HoldBackMs, old.HoldBackMs),
	}
}

// Validate returns an error for the first limit that s violates, or nil.
func (s *RebalancerSettings) Validate() error {
	switch {
	case s.Rate > RebalanceRateMax:
		return fmt.Errorf("invalid rate %d: must be 1 to %d", s.Rate, RebalanceRateMax)
	case s.AtOnce > RebalanceAtOnceMax:
		return fmt.Errorf("invalid at once %d: must be 1 to %d", s.AtOnce, RebalanceAtOnceMax)
	case s.Within > RebalanceWithinMax:
		return fmt.Errorf("invalid within %d: must be 1 to %d", s.Within, RebalanceWithinMax)
	case s.HoldBackMs != 0 && (s.HoldBackMs < RebalanceHoldBackMsMin || s.HoldBackMs > RebalanceHoldBackMsMax):
		return fmt.Errorf("invalid hold back of %d ms: must be %d to %d", s.HoldBackMs, RebalanceHoldBackMsMin, RebalanceHoldBackMsMax)
	}
	return nil
}

package rebalance

import "github.com/berth/berth/placement"

// State is what the rebalancer is doing for a kind. The package comment lists the transitions.
type State uint8

// The states of a kind.
const (
	Even State = iota
	Holding
	Moving
)

// String returns the state's name in lower case.
func (s State) String() string { return [...]string{"even", "holding", "moving"}[s] }

// Counts are the totals of one tenure.
type Counts struct {
	// Started counts the moves that the balancer has started. Arrived and Failed count those that
	// have settled on their target or ended otherwise, including moves that others started.
	Started, Arrived, Failed uint64
	// IgnoredLoads counts the load figures that were out of range.
	IgnoredLoads uint64
}

// Status is the state of a [Balancer] as of its latest observation. It is immutable.
type Status struct {
	Counts
	// Settings include the defaults.
	Settings placement.RebalancerSettings
	// Moving is the number of moves in progress.
	Moving int
	// Kinds lists the rebalanced kinds, sorted by name.
	Kinds []KindStatus
}

// KindStatus is the state of one kind.
type KindStatus struct {
	Name  string
	State State
	// WaitsFor says why the state is Holding. In another state it may name a slow move, or a member
	// that takes no part for now.
	WaitsFor string
	// Members lists the members that take part, sorted by name. Uneven is how many of them are
	// outside the tolerance, which is halved in the state Moving.
	Members []MemberStatus
	Uneven  int
	// Resting indicates that the state is Holding only because moves have not helped.
	Resting bool

	// ByRequests indicates that the kind is rebalanced by requests. Only then are the other fields set.
	ByRequests bool
	// BusyKeys lists the busiest keys that alone fill a member, busiest first.
	BusyKeys []BusyKey
	// NotReporting lists those of Members that report no requests. Nothing moves to or from them.
	NotReporting []placement.MemberID
	// NotRising lists those of Members that are below their share, and whose rate did not rise with the
	// keys that they last got. They get no more for now.
	NotRising []placement.MemberID
	// BudgetUsedUp indicates that the kind has no restarts left for now.
	BudgetUsedUp bool
	// RatesTooLow and RatesIrregular indicate that the state is Even only because the rates cannot
	// be judged.
	RatesTooLow, RatesIrregular bool
}

// BusyKey is a key that alone fills a member.
type BusyKey struct {
	Key    string // empty if it is secret
	Member placement.MemberID
	Rate   float64
}

// MemberStatus is a member's part of one kind.
type MemberStatus struct {
	Member *placement.Member
	// Owned includes the identities that are moving to the member.
	Owned, Share uint32
	// Load is the mean of the member's recent figures, if HasLoad is set.
	Load    float64
	HasLoad bool
	// LoadIgnored indicates that a recent figure was out of range.
	LoadIgnored bool
	// RequestRate and RequestShare are the requests per second that the member serves and should
	// serve, if HasRequests is set.
	RequestRate, RequestShare float64
	HasRequests               bool
}

// Status returns the balancer's state.
func (b *Balancer) Status() *Status {
	s := &Status{Counts: b.counts, Settings: b.settings, Moving: len(b.moves)}
	for _, k := range b.kinds {
		s.Kinds = append(s.Kinds, k.status)
	}
	return s
}

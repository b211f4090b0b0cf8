package healthcheck

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/placement"
)

const (
	// sharedLag is how much later than another a member may notice the start or the end of a shared
	// fault. The manual's check keeps its connection for 5s.
	sharedLag = lagChecks * checkInterval
	// probesMax limits the peers of one round, because all members may be sick together.
	probesMax    = 8
	probeTimeout = 2 * time.Second
	// roundIntervalMin applies while the member rejects activations, which must end soon after the last
	// healthy peer has left.
	roundIntervalMin = 100 * time.Millisecond
)

// Probe returns the result of a peer's [Monitor.IsHealthy], or an error if the peer does not respond.
// A peer that responds without a result counts as healthy.
type Probe func(ctx context.Context, p Peer) (isHealthy bool, err error)

// survey tells a sick member which of its kinds a healthy peer can take.
type survey struct {
	member       Member
	probe        Probe
	failingSince time.Time
	latest       atomic.Pointer[round]
	hurried      chan struct{}

	// Owned by run.
	peers   []Peer
	healthy map[placement.MemberID]bool // those that the latest round relies on
}

// round is the result of probing the peers once. It never changes.
type round struct {
	began time.Time
	// healthySince has the kinds that have a healthy peer, and since when each has had one without a gap.
	healthySince map[string]time.Time
}

func (r *round) hasHealthyPeer(kind string) bool { return !r.healthySince[kind].IsZero() }

// rejects reports whether the member leaves a kind to a peer, which has stayed healthy for so long that
// it does not share the fault.
func (r *round) rejects(kind string) bool {
	return r.hasHealthyPeer(kind) && r.began.Sub(r.healthySince[kind]) >= sharedLag
}

func newSurvey(member Member, probe Probe, failingSince time.Time) *survey {
	s := &survey{member: member, probe: probe, failingSince: failingSince, hurried: make(chan struct{}, 1)}
	s.latest.Store(&round{})
	return s
}

func (s *survey) rejectsAnyKind() bool {
	latest := s.latest.Load()
	for kind := range latest.healthySince {
		if latest.rejects(kind) {
			return true
		}
	}
	return false
}

// mayRelease reports whether the member may hand over a kind. After a shared fault, the other sick members
// can find the healthy peer a round later. Until they reject too, they would take what this one releases.
func (s *survey) mayRelease(kind string) bool {
	latest := s.latest.Load()
	since := latest.healthySince[kind]
	wasShared := since.After(s.failingSince)
	othersReject := latest.began.Sub(since) >= sharedLag+2*checkInterval
	return latest.rejects(kind) && (!wasShared || othersReject)
}

// hurry brings the next round forward.
func (s *survey) hurry() {
	select {
	case s.hurried <- struct{}{}:
	default:
	}
}

// run makes rounds until ctx is done.
func (s *survey) run(ctx context.Context) {
	for ctx.Err() == nil {
		began := time.Now()
		s.listPeers(ctx)
		s.publish(began, s.findHealthy(ctx))
		ctxtime.Sleep(ctx, roundIntervalMin)
		select {
		case <-time.After(checkInterval - time.Since(began)):
		case <-s.hurried:
		case <-ctx.Done():
		}
	}
}

// listPeers updates the peers. Without the servers, it keeps those that it knows.
func (s *survey) listPeers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if peers, err := s.member.Peers(ctx); err == nil {
		s.peers = peers
	}
}

// sample returns the peers that were healthy in the latest round, and then random ones.
func (s *survey) sample() []Peer {
	var first, rest []Peer
	for _, i := range rand.Perm(len(s.peers)) {
		if p := s.peers[i]; s.healthy[p.Name] {
			first = append(first, p)
		} else {
			rest = append(rest, p)
		}
	}
	return append(first, rest...)[:min(probesMax, len(s.peers))]
}

type probeResult struct {
	peer      Peer
	isHealthy bool
	err       error
}

// findHealthy returns enough healthy peers for the kinds that have any.
func (s *survey) findHealthy(ctx context.Context) (healthy []Peer) {
	sample := s.sample()
	results := make(chan probeResult, len(sample))
	wanted := map[string]bool{}
	for _, p := range sample {
		for _, kind := range p.Kinds {
			wanted[kind] = true
		}
		go func() { // it may outlast the round, because canceling it would close its connection
			ctx, cancel := context.WithTimeout(ctx, probeTimeout)
			defer cancel()
			isHealthy, err := s.probe(ctx, p)
			results <- probeResult{p, isHealthy && err == nil, err}
		}()
	}

	hasResponse := false
	isWanted := func(kind string) bool { return wanted[kind] }
	for pending := len(sample); pending > 0 && len(wanted) > 0; pending-- {
		r := <-results
		hasResponse = hasResponse || r.err == nil
		if r.isHealthy && slices.ContainsFunc(r.peer.Kinds, isWanted) {
			healthy = append(healthy, r.peer)
			for _, kind := range r.peer.Kinds {
				delete(wanted, kind)
			}
		}
	}
	if hasResponse {
		return healthy
	}
	// A process that reaches no peer is probably cut off, unless they are dead. The canary decides.
	listing, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return slices.DeleteFunc(sample, func(p Peer) bool { return !s.member.IsConnected(listing, p) })
}

func (s *survey) publish(began time.Time, healthy []Peer) {
	previous, next := s.latest.Load(), &round{began: began, healthySince: map[string]time.Time{}}
	s.healthy = map[placement.MemberID]bool{}
	for _, p := range healthy {
		s.healthy[p.Name] = true
		for _, kind := range p.Kinds {
			switch {
			case previous.began.IsZero():
				next.healthySince[kind] = s.failingSince
			case previous.hasHealthyPeer(kind):
				next.healthySince[kind] = previous.healthySince[kind]
			default:
				next.healthySince[kind] = began
			}
		}
	}
	s.latest.Store(next)
}

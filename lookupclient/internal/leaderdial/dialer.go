// Package leaderdial connects a member to the leader. It searches the servers, follows redirects,
// falls back to a relay through a follower, and watches for the leader's successor. It knows nothing
// of leases or activations: the member supplies the first message, and reads the later ones.
//
// search.go decides where to dial next. [Dialer.Dial] only gives it the time and the results.
package leaderdial

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/balancer"
)

// Dialer opens the streams of one member. All fields are required.
type Dialer struct {
	Cluster *balancer.Cluster
	Now     func() time.Duration // the member's clock
	Tasks   *sync.WaitGroup      // runs all goroutines, except those of a Stream

	// Classify converts the error of a stream to a reason, and to the error for the caller.
	Classify func(error) (apiv1.Reason, error)
	// IsFinal reports whether every server would respond with such a converted error.
	IsFinal func(error) bool
	// Stopped reports whether the search must dial no further servers.
	Stopped func() bool
}

// Dial searches for the leader, and returns the first stream that a server accepts. The stream
// lasts until it is closed or member is done. prevAddress is the server of the member's last stream,
// and successor the next leader's address. Either may be empty.
func (d *Dialer) Dial(member context.Context, first *apiv1.FromMember, prevAddress, successor string) (*Stream, error) {
	ctx, cancel := context.WithCancel(member)
	results := make(chan dialResult)
	inFlight := 0
	defer func() {
		cancel()
		d.Tasks.Go(func() { closeStreams(results, inFlight) })
	}()
	turns := semaphore.NewWeighted(turnWeight)

	endpoints := d.Cluster.Endpoints
	endpoints.AwaitNames(ctx)
	s := newSearch(endpoints.Configured(), prevAddress)
	next := s.onStart(d.situation(member), successor)
	for next.err == nil {
		for _, r := range next.dial {
			inFlight++
			d.Tasks.Go(func() { results <- d.dialOne(member, ctx, r, turns, first) })
		}
		var relayDue <-chan time.Time
		if next.relayIn > 0 {
			relayDue = time.After(next.relayIn)
		}
		select {
		case res := <-results:
			inFlight--
			if res.stream != nil {
				return res.stream, nil
			}
			if d.IsFinal(res.err) {
				return nil, res.err
			}
			res.skipped = res.reason == apiv1.ReasonClusterMismatch && endpoints.SkipForeign(res.address)
			next = s.onResult(d.situation(member), res)
		case <-relayDue:
			next = s.onRelayDue(d.situation(member))
		case <-time.After(next.timeout):
			next = s.onTimeout(d.situation(member))
		}
	}
	return nil, next.err
}

func (d *Dialer) situation(member context.Context) situation {
	return situation{
		now:        time.Now(),
		discovered: d.Cluster.Endpoints.Discovered(),
		stopped:    member.Err() != nil || d.Stopped(),
	}
}

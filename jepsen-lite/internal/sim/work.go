package sim

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/workload"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

const (
	// identities is the number of identities in use at a time; it is small so that clients contend
	// for them. They are replaced every identityLifetime. Of these, pinned last twice as long, are
	// never removed, and are moved only by Gather. They change owner only if their owner's lease
	// expires, and they keep members busy while a new leader cannot yet complete removals.
	identities, pinned = 6, 3
	identityLifetime   = 15 * time.Second
	// maxThinkTime is the longest delay between two calls of a client. After the faults it is
	// multiplied by healedSlowdown, because the run then only needs to show progress. The same
	// holds during an incident, which is long and has its own workload.
	maxThinkTime   = 200 * time.Millisecond
	healedSlowdown = 8
)

// identity returns identity n of those in use at the given time. Its kind requires the member's
// confirmation.
func identity(at time.Duration, n int) placement.Identity {
	if n < pinned {
		return placement.Identity{Kind: kinds[0], Key: fmt.Sprintf("kept-%d-%d", at/(2*identityLifetime), n)}
	}
	return placement.Identity{Kind: kinds[0], Key: fmt.Sprintf("%d-%d", at/identityLifetime, n)}
}

// shortLived returns an identity that is in use for one second and settles on place. Whenever two
// servers consider themselves the leader, one of them gets a request to place a new identity.
func shortLived(at time.Duration) placement.Identity {
	return placement.Identity{Kind: kinds[1], Key: fmt.Sprint("second-", int(at/time.Second))}
}

// caller is a workload client on a host.
type caller struct {
	*workload.Caller
	w      *world
	host   string
	client *lookupclient.Client
}

// caller returns a new client on host. It uses only the given server, or all if server is empty.
func (w *world) caller(name, host, server string) *caller {
	c := &caller{w: w, host: host}
	if server == "" {
		c.client = w.client(host)
	} else {
		c.client = w.client(host, server)
	}
	c.Caller = &workload.Caller{
		Name: name, Server: server, API: apiv1.NewPlacementsClient(c.client.Conn()),
		Journal: w.coverage, Random: w.random(name),
	}
	return c
}

// drawDuration returns a random duration less than d.
func (c *caller) drawDuration(d time.Duration) time.Duration {
	return time.Duration(c.Random.Int64N(int64(d)))
}

// current returns a random identity that is in use.
func (c *caller) current() placement.Identity { return c.draw(0) }

// unpinned is like current, but never returns a pinned identity.
func (c *caller) unpinned() placement.Identity { return c.draw(pinned) }

func (c *caller) draw(from int) placement.Identity {
	at := min(time.Duration(c.w.journal.now()), c.w.Length-1)
	if c.Random.IntN(4) == 0 {
		return shortLived(at)
	}
	return identity(at, from+c.Random.IntN(identities-from))
}

// work places, looks up, moves and removes identities until ctx is done.
func (c *caller) work(ctx context.Context) {
	for ctx.Err() == nil {
		call, cancel := context.WithTimeout(ctx, c.drawTimeout())
		c.do(call, workload.DrawOperation(c.Random))
		cancel()
		c.think(ctx)
	}
}

func (c *caller) do(ctx context.Context, f history.F) {
	switch f {
	case history.Lookup:
		_ = c.Lookup(ctx, c.current()) // the result is in the history
	case history.Place:
		_, _ = c.Place(ctx, c.current())
	case history.Move:
		c.Move(ctx, c.unpinned(), fmt.Sprint("m", c.Random.IntN(c.w.Members)+1))
	default:
		c.Remove(ctx, c.unpinned())
	}
}

const (
	// burstSize is the number of calls in a burst. The first goes alone, and the rest share a group.
	burstSize = 4
	// burstPause is how many think times lie between two bursts.
	burstPause = 6
)

// burstRequests gives the changes of a burst the request IDs of a group. A pipeline would otherwise
// send each in a group of its own, because a recorded request brings its ID.
type burstRequests struct {
	mu    sync.Mutex
	base  ulid.ULID
	known uint64
	n     int
}

func (b *burstRequests) NewRequest(knownIndex uint64) *apiv1.Retry {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.n == 0 {
		b.base, b.known = ulid.Make(), knownIndex
	}
	id := b.base
	id[7] ^= byte(b.n) // the first call goes alone, so the second has position 0
	b.n++
	return &apiv1.Retry{RequestId: id.String(), KnownIndex: b.known}
}

// burst starts several lookups or placements at the same moment on one client, until ctx is done.
// Independent callers never share a client, so only bursts fill a pipeline's batches.
func (c *caller) burst(ctx context.Context) {
	var callers [burstSize]caller
	for i := range callers {
		name := fmt.Sprint(c.Name, ".", i+1)
		callers[i] = *c
		callers[i].Caller = &workload.Caller{Name: name, API: c.API, Journal: c.Journal, Random: c.w.random(name)}
	}
	for ctx.Err() == nil {
		f := []history.F{history.Lookup, history.Place, history.Place}[c.Random.IntN(3)]
		call, cancel := context.WithTimeout(ctx, time.Second+c.drawDuration(5*time.Second))
		var calls sync.WaitGroup
		requests := &burstRequests{}
		for i := range callers {
			callers[i].Requests = requests
			calls.Go(func() { callers[i].do(call, f) })
		}
		calls.Wait()
		cancel()
		for range burstPause {
			c.think(ctx)
		}
	}
}

// drawTimeout returns the timeout of a call. Some timeouts are long, so that a request held by a
// partitioned server is still live when the partition heals, long after another server has
// responded to the caller.
func (c *caller) drawTimeout() time.Duration {
	if c.Random.IntN(3) == 0 {
		return 30 * time.Second
	}
	return time.Second + c.drawDuration(5*time.Second)
}

// think sleeps until the caller's next call.
func (c *caller) think(context.Context) {
	most := maxThinkTime
	if c.w.healed.Load() || c.w.stage != nil {
		most *= healedSlowdown
	}
	time.Sleep(c.drawDuration(most))
}

// readTimeout is the longest that a reader waits. It can be short, because a partitioned server
// either serves a read locally and immediately, or not at all.
const readTimeout = 200 * time.Millisecond

// read looks up identities until ctx is done.
func (c *caller) read(ctx context.Context) {
	for ctx.Err() == nil {
		call, cancel := context.WithTimeout(ctx, 10*time.Millisecond+c.drawDuration(readTimeout))
		_ = c.LookupLeased(call, c.current()) // the result is in the history
		cancel()
		c.think(ctx)
	}
}

// watchEvents watches all events until ctx is done.
func (c *caller) watchEvents(ctx context.Context) {
	watcher := workload.Watcher{Client: c.client, Journal: c.w.journal, Random: c.Random, For: 2 * identityLifetime, Streams: &c.w.streams}
	watcher.Run(ctx)
}

// transfer transfers leadership to the named server, or to any if none is named.
func (c *caller) transfer(to ...string) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	_, _ = apiv1.NewClusterClient(c.client.Conn()).TransferLeadership(ctx, &apiv1.TransferLeadershipRequest{To: strings.Join(to, "")})
}

package agentload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

const (
	counterCount    = 6
	requestInterval = 60 * time.Millisecond
	moveInterval    = 300 * time.Millisecond
	// requestTimeout is shorter than the lease, so that a client soon reaches a counter's next owner.
	requestTimeout   = 1500 * time.Millisecond
	responseBytesMax = 200
)

// Dial connects from one host.
type Dial = func(ctx context.Context, network, address string) (net.Conn, error)

// Clients has one client for each counter. The zero value is ready, and safe for concurrent use.
type Clients struct {
	last [counterCount]atomic.Pointer[ack]
}

// ack is an acknowledged increment.
type ack struct {
	sent  time.Time
	agent string
	value uint64
}

func identity(i int) placement.Identity {
	return placement.Identity{Kind: history.CounterKind, Key: fmt.Sprint(i + 1)}
}

// Identities returns the counters.
func Identities() (list []string) {
	for i := range counterCount {
		list = append(list, identity(i).String())
	}
	return list
}

// Run increments the counters through a gateway until ctx is done. It returns an error if a client got
// a response that no fault explains.
func (c *Clients) Run(ctx context.Context, dial Dial, gateway string) error {
	transport := &http.Transport{DialContext: dial, MaxIdleConnsPerHost: counterCount}
	defer transport.CloseIdleConnections()
	var group sync.WaitGroup
	errs := make([]error, counterCount)
	for i := range counterCount {
		group.Go(func() {
			for errs[i] == nil && ctxtime.Wait(ctx, requestInterval) {
				errs[i] = c.increment(ctx, transport, gateway, i)
			}
		})
	}
	group.Wait()
	return errors.Join(errs...)
}

func (c *Clients) increment(ctx context.Context, transport http.RoundTripper, gateway string, i int) error {
	next := &ack{sent: time.Now()}
	status, body, err := post(ctx, transport, gateway+"/"+identity(i).String(), requestTimeout)
	if err != nil || (status != http.StatusOK && status != http.StatusConflict) {
		return nil // expected during a fault
	}
	if _, err := fmt.Sscan(body, &next.agent, &next.value); err != nil {
		return fmt.Errorf("increment %v: status %d: %q", identity(i), status, body)
	}
	if last := c.last[i].Swap(next); last != nil && next.value <= last.value {
		return fmt.Errorf("increment %v: %s acknowledged %d after %s had acknowledged %d",
			identity(i), next.agent, next.value, last.agent, last.value)
	}
	return nil
}

// ServedSince reports whether each counter has acknowledged a request that was sent after t.
func (c *Clients) ServedSince(t time.Time) bool {
	for i := range c.last {
		if last := c.last[i].Load(); last == nil || last.sent.Before(t) {
			return false
		}
	}
	return true
}

// Owner returns the agent that last served the counter that draw selects. All must have been served.
func (c *Clients) Owner(draw uint64) string { return c.last[draw%counterCount].Load().agent }

// Move moves random counters between agents until ctx is done.
func Move(ctx context.Context, r *rand.Rand, c *lookupclient.Client, agents []string) {
	for ctxtime.Wait(ctx, moveInterval) {
		moving, cancel := context.WithTimeout(ctx, requestTimeout)
		_, _ = c.Move(moving, lookupclient.MoveRequest{
			Identity: identity(r.IntN(counterCount)),
			To:       placement.MemberID(agents[r.IntN(len(agents))]),
		})
		cancel()
	}
}

// post sends an empty request to a URL without its scheme, and returns the start of the response.
func post(ctx context.Context, transport http.RoundTripper, url string, timeout time.Duration) (status int, body string, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+url, nil)
	if err != nil {
		return 0, "", err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return 0, "", err
	}
	defer func() { _ = resp.Body.Close() }()
	b, err := io.ReadAll(io.LimitReader(resp.Body, responseBytesMax))
	return resp.StatusCode, string(b), err
}

//go:build system && linux

package balancers

import (
	"context"
	"fmt"
	"net"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// caller is a member that also holds a lock. It reaches only a load balancer.
type caller struct {
	name   string // also of its kind and its lock
	client *lookupclient.Client
	member *lookupclient.Member
	lock   *lookupclient.Lock
}

// startCaller starts a caller behind the load balancer at address.
func startCaller(l *proctest.Lab, name, address string) *caller {
	l.T.Helper()
	const public = balancerName + ":7420"
	dial := func(ctx context.Context, to string) (net.Conn, error) {
		if to != public {
			<-ctx.Done() // as behind a firewall that drops packets
			return nil, ctx.Err()
		}
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	client, err := lookupclient.Open(lookupclient.Config{Servers: []string{public}, TLS: l.TLS, Dial: dial})
	l.Must(err)
	l.T.Cleanup(func() { _ = client.Close() })
	ctx, cancel := context.WithTimeout(l.T.Context(), proctest.Timeout)
	defer cancel()
	c := &caller{name: name, client: client}
	kind := lookupclient.Kind{Run: func(a *lookupclient.Activation) { <-a.Context().Done() }}
	c.member, err = client.Join(ctx, lookupclient.MemberConfig{Name: placement.MemberID(name), Address: name + ":1", Kinds: map[string]lookupclient.Kind{name: kind}})
	l.Must(err)
	l.T.Cleanup(c.member.Close)
	session, err := client.OpenSession(ctx, lookupclient.SessionConfig{Holder: name})
	l.Must(err)
	c.lock, err = session.Acquire(ctx, name, lookupclient.LockOptions{})
	l.Must(err)
	return c
}

// call places a new identity on the caller's own member, and looks it up.
func (c *caller) call(ctx context.Context, key string) error {
	id := placement.Identity{Kind: c.name, Key: key}
	if _, _, err := c.client.Place(ctx, id); err != nil {
		return err
	}
	_, err := c.client.Lookup(ctx, id)
	return err
}

// checkLeases returns an error if the caller has ever lost its lease or its lock.
func (c *caller) checkLeases() error {
	if state := c.member.State(); state.Lost > 0 || state.LeaseLeft <= 0 {
		return fmt.Errorf("%s lost its lease: %+v", c.name, state)
	}
	if err := c.lock.Check(); err != nil {
		return fmt.Errorf("%s lost its lock: %w", c.name, err)
	}
	return nil
}

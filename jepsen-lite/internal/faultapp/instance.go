package faultapp

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/berth/berth/internal/child"
	"github.com/berth/berth/jepsen-lite/internal/holdproxy"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

const (
	// startTimeout limits the start of a process, and its graceful shutdown.
	startTimeout = time.Minute
	// outputBytesMax limits the output that an error shows.
	outputBytesMax = 1500
)

// instance is one copy of the user's service.
type instance struct {
	process
	port   int                // of {listen}; {port2}, {port3} and an agent's port for peers follow it
	link   holdproxy.Link     // to the server
	member placement.MemberID // the name under which it has joined
	next   *instance          // the instances form a ring
}

func (in *instance) listen() string { return loopback(in.port) }

// These three select the senders of statements.
func (in *instance) itself(name string) bool { return name == in.name }
func (in *instance) others(name string) bool { return name != in.name }
func anyInstance(string) bool                { return true }

// hasAddress reports whether a member's address belongs to the instance. A service may choose any name.
func (in *instance) hasAddress(address string) bool {
	_, portText, _ := strings.CutLast(address, ":")
	port, _ := strconv.Atoi(portText)
	return port >= in.port && port < in.port+portsEach
}

func (p *process) lastOutput() string {
	tail := child.Tail(p.log, outputBytesMax)
	if tail == "" {
		return p.name + " has printed nothing"
	}
	return "the last output of " + p.name + ":\n\t" + strings.ReplaceAll(tail, "\n", "\n\t")
}

// upstreamPattern finds the service's address in the command of an agent, which may be a shell script.
var upstreamPattern = regexp.MustCompile(`(?:--upstream[= ]|BERTH_UPSTREAM=)["']?([^\s"']+)`)

// isAgent reports whether the command shows that the instance is an agent.
func (in *instance) isAgent() bool { return upstreamPattern.MatchString(strings.Join(in.args, " ")) }

// explainWait is for a start that is slow, but may still succeed. The command of an instance that has
// been ready once is not the cause.
func (in *instance) explainWait() string {
	if in.member != "" {
		return in.name + " restarts"
	}
	return in.explainNotReady()
}

// explainNotReady says what the instance waits for.
func (in *instance) explainNotReady() string {
	if m := upstreamPattern.FindStringSubmatch(strings.Join(in.args, " ")); m != nil {
		// An agent joins only when its service responds.
		switch upstream := m[1]; {
		case !in.hasAddress(upstream):
			return fmt.Sprintf("the agent of %s waits for its service at --upstream %s: "+
				"give each instance its own address, such as 127.0.0.1:{port2}", in.name, upstream)
		case !accepts(upstream):
			return fmt.Sprintf("the agent of %s waits for its service, which does not listen at --upstream %s", in.name, upstream)
		}
		return "the agent of " + in.name + " waits for its service to pass the health check, or has not joined {server}"
	}
	if !accepts(in.listen()) {
		return in.name + " does not listen at {listen}"
	}
	return in.name + " listens, but is still starting, or has not joined {server} with the address of {listen}, {port2} or {port3}"
}

func accepts(address string) bool {
	conn, err := net.DialTimeout("tcp", address, time.Second)
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

// liveMember returns the instance's live member, or the zero value.
func (c *cluster) liveMember(ctx context.Context, in *instance) (found lookupclient.MemberInfo, err error) {
	members, err := c.client.Members(ctx, lookupclient.MemberFilter{})
	for _, m := range members {
		if m.State == placement.MemberLive && in.hasAddress(m.Address) && m.Incarnation > found.Incarnation {
			found = m
		}
	}
	return found, err
}

// ensureReady starts an instance unless it runs, and waits until it is a live member.
func (c *cluster) ensureReady(ctx context.Context, in *instance) error {
	if in.running() {
		// A service may exit because it has lost its lease, and rely on a restart.
		if err := c.awaitMember(ctx, in, 0); in.running() {
			return err
		}
	}
	if err := in.kill(); err != nil { // its children may still have its ports
		return err
	}
	previous, err := c.liveMember(ctx, in) // a killed member is live until its lease expires
	if err != nil {
		return err
	}
	if err := in.start(); err != nil {
		return fmt.Errorf("cannot restart %s: %w", in.name, err)
	}
	return c.awaitMember(ctx, in, previous.Incarnation)
}

func (c *cluster) awaitMember(ctx context.Context, in *instance, after placement.Incarnation) (err error) {
	var m lookupclient.MemberInfo
	done := func() bool {
		m, err = c.liveMember(ctx, in)
		ready := m.Incarnation > after && accepts(in.listen())
		return ready || err != nil || !in.running()
	}
	finished := poll(ctx, reactionTime, done)
	if !finished && ctx.Err() == nil {
		c.logWait(in.explainWait())
		finished = poll(ctx, startTimeout-reactionTime, done)
	}
	switch {
	case err != nil:
		return fmt.Errorf("list the members: %w", err)
	case !in.running():
		return fmt.Errorf("%s ended with %v before it was ready", in.name, in.current.State())
	case !finished:
		return fmt.Errorf("after %v, %s", startTimeout, in.explainNotReady())
	}
	for _, other := range c.instances {
		if other != in && other.member == m.Name {
			return fmt.Errorf("%s and %s have both joined as %q: use {name} in the command", other.name, in.name, m.Name)
		}
	}
	in.member = m.Name
	return nil
}

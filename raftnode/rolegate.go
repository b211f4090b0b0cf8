package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/peers/peerv1"
)

// This file halts a rolling restart that would lock out callers without a role.
//
// Such a caller keeps working while any server admits it, so nothing fails until the last restart. A
// server that requires roles therefore halts the rollout if another server does not, and either it has
// such a caller, or its callers may not have reconnected yet. It reports that as a failed check, because
// every leader shows those in the status, and Kubernetes waits for them.
//
// A stray certificate cannot take a cluster out of service. /readyz fails only until its first success,
// and only while a server that never halts is running. The gRPC health service and systemd ignore the gate.

const (
	// settingsTimeout is how long a peer may take to report whether it requires roles.
	settingsTimeout = time.Second
	// leaderPollInterval is how often a starting server checks whether it has a leader.
	leaderPollInterval = 100 * time.Millisecond
	// callersNamedMax limits the callers in one message.
	callersNamedMax = 5
)

// roleGate is the state of that check.
type roleGate struct {
	callersAreBack atomic.Bool // they have had the time to reconnect
	hasPassed      atomic.Bool // the check has succeeded once
	isHalting      atomic.Bool // the last check has named callers, so the status need not repeat them
}

// awaitCallers sets callersAreBack. The time runs from the first contact with a leader, because a server
// that its peers cannot reach yet, such as a pod with a new address, has no callers either.
func (n *Node) awaitCallers() {
	for ok, _ := n.checkLeader(); !ok; ok, _ = n.checkLeader() {
		if !ctxtime.Wait(n.ctx, leaderPollInterval) {
			return
		}
	}
	if ctxtime.Wait(n.ctx, access.ReconnectTime) {
		n.gate.callersAreBack.Store(true)
	}
}

// readyForNextRestart is like [Node.Ready], and also fails if the rollout must halt. The status uses it.
func (n *Node) readyForNextRestart(ctx context.Context) error {
	if err := n.Ready(ctx); err != nil {
		return err
	}
	if err := n.checkRollout(ctx); err != nil {
		return fmt.Errorf("roles: %w", err)
	}
	return nil
}

// checkRoles is the "roles" line of /readyz. The other checks must have passed.
func (n *Node) checkRoles(ctx context.Context) readinessCheck {
	if n.gate.hasPassed.Load() || n.checkRollout(ctx) == nil {
		return readinessCheck{name: "roles", ok: true}
	}
	// This path needs no certificate, so it names no caller.
	return readinessCheck{name: "roles", detail: "a caller may have no role, and other servers still admit it; see berth status"}
}

// checkRollout returns why no further server may begin to require roles, or nil.
func (n *Node) checkRollout(ctx context.Context) error {
	if !n.roles.Required {
		return nil
	}
	callers := n.rolelessCallers()
	isWaiting := !n.gate.hasPassed.Load() && !n.gate.callersAreBack.Load()
	mayHalt := len(callers) > 0 || isWaiting
	halts := mayHalt && n.anotherAdmitsRoleless(ctx)
	n.gate.isHalting.Store(halts && len(callers) > 0)
	switch {
	case halts && len(callers) > 0:
		return errors.New("it " + describeRoleless(callers) + "; restart no further server until then")
	case halts:
		return fmt.Errorf("it waits %v for its callers to reconnect, because other servers admit those without a role", access.ReconnectTime)
	case ctx.Err() != nil: // the peers had no chance to respond
		return ctx.Err()
	}
	n.gate.hasPassed.Store(true)
	return nil
}

// rolelessCallers returns the sorted IDs of the callers without a role that were refused recently, or are
// connected. A client can be connected and send all its calls to other servers.
func (n *Node) rolelessCallers() []string {
	ids := n.guard.RefusedWithoutRole()
	for _, c := range n.keys.InUse() {
		if caller := n.guard.Identify(c.Leaf); caller.Role == role.None {
			ids = append(ids, caller.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// anotherAdmitsRoleless reports whether another server responds, and does not require roles.
func (n *Node) anotherAdmitsRoleless(ctx context.Context) bool {
	g := n.group()
	if g == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, settingsTimeout)
	defer cancel()
	var found atomic.Bool
	var calls sync.WaitGroup
	for _, s := range g.Servers() {
		if s.Name == n.config.Name {
			continue
		}
		calls.Go(func() {
			if n.settingsOf(ctx, s.Name)["require-roles"] == "false" {
				found.Store(true)
				cancel()
			}
		})
	}
	calls.Wait()
	return found.Load()
}

// settingsOf returns another server's shared settings, or nil if it does not respond.
func (n *Node) settingsOf(ctx context.Context, server string) map[string]string {
	conn, err := n.peers.Conn(server)
	if err != nil {
		return nil
	}
	resp, _ := peerv1.NewPeerClient(conn).Progress(ctx, &peerv1.ProgressRequest{Report: true}) // nil after an error
	return resp.GetReport().GetSettings()
}

// refusalProblem describes the callers that were refused recently, or returns "". It covers a cluster that
// has no rollout to halt. Callers that are only connected do not count, because health checks need no role.
func (n *Node) refusalProblem() string {
	callers := n.guard.RefusedWithoutRole()
	if len(callers) == 0 || n.gate.isHalting.Load() {
		return ""
	}
	return describeRoleless(callers)
}

// describeRoleless names callers and the next step. Its subject is the server.
func describeRoleless(callers []string) string {
	var names []string
	for _, id := range callers[:min(len(callers), callersNamedMax)] {
		names = append(names, strconv.Quote(id))
	}
	if len(callers) > callersNamedMax {
		names = append(names, "and others")
	}
	return fmt.Sprintf("refuses callers that have no role (%s): issue their certificates with berth certs --role, "+
		"or give the servers --grant ROLE=PATTERN, or stop those callers", strings.Join(names, ", "))
}

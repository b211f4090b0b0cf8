package localcluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// readyTimeout is how long a cluster may take to bootstrap or restart.
const readyTimeout = time.Minute

// awaitReady waits until all servers and members have joined.
func (c *Cluster) awaitReady(ctx context.Context, config *Config) error {
	ctx, cancel := context.WithTimeoutCause(ctx, readyTimeout,
		fmt.Errorf("the cluster was not ready within %v; the logs are in %s", readyTimeout, c.state.Directory))
	defer cancel()
	client, err := c.Client()
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()
	for {
		resp, err := Status(ctx, client)
		if err == nil && c.ready(resp, len(c.Hosts)) {
			return c.saveRoles(resp)
		}
		if !ctxtime.Wait(ctx, 50*time.Millisecond) {
			return context.Cause(ctx)
		}
		if err := c.dropRemovedServers(config); err != nil {
			return err
		}
		if err := c.checkExited(); err != nil {
			return err
		}
	}
}

// removedText is part of the error that a server logs when it exits because it was removed.
const removedText = "the server was removed from the cluster"

// dropRemovedServers drops the servers that exited because they were removed from the cluster.
func (c *Cluster) dropRemovedServers(config *Config) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := len(c.Servers)
	c.Servers = slices.DeleteFunc(c.Servers, func(p *Process) bool {
		removed := p.Exited() && strings.Contains(tail(p.log), removedText)
		if removed {
			config.note("%s was removed from the cluster and will not be started again", p.Name)
			c.state.Servers = slices.DeleteFunc(c.state.Servers, func(s Server) bool { return s.Name == p.Name })
			c.state.Removed = append(c.state.Removed, p.Name)
		}
		return removed
	})
	if len(c.Servers) == before {
		return nil
	}
	return c.state.save()
}

// statusTimeout bounds one call of [Status], which callers retry.
const statusTimeout = 2 * time.Second

// Status queries a cluster's status once, with a short timeout.
func Status(ctx context.Context, client *lookupclient.Client) (*apiv1.StatusResponse, error) {
	return StatusWithin(ctx, statusTimeout, client)
}

// StatusWithin is like [Status] with the given timeout, for callers that want to wait for an
// election.
func StatusWithin(ctx context.Context, timeout time.Duration, client *lookupclient.Client) (*apiv1.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return apiv1.NewClusterClient(client.Conn()).Status(ctx, &apiv1.StatusRequest{})
}

func (c *Cluster) ready(resp *apiv1.StatusResponse, hosts int) bool {
	for _, x := range resp.Servers {
		if !x.Reachable || x.GrpcAddress == "" || x.Role == apiv1.Role_NONVOTER {
			return false
		}
	}
	return len(resp.Servers) >= len(c.state.Servers) && int(resp.MembersLive) >= hosts
}

// checkExited returns an error if any process has exited.
func (c *Cluster) checkExited() error {
	for _, p := range slices.Concat(c.Servers, c.Hosts) {
		if p.Exited() {
			return p.exitError()
		}
	}
	return nil
}

func (c *Cluster) saveRoles(resp *apiv1.StatusResponse) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state.SetRoles(resp)
	return c.state.save()
}

// SetRoles records the role of each reachable server.
func (s *State) SetRoles(resp *apiv1.StatusResponse) {
	for i := range s.Servers {
		s.Servers[i].Role = ""
		for _, info := range resp.Servers {
			if info.Name == s.Servers[i].Name && info.Reachable {
				s.Servers[i].Role = strings.ToLower(info.Role.String())
			}
		}
	}
}

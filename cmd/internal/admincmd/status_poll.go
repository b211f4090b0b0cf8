package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// pollTimeout bounds each call of a poll.
const pollTimeout = 2 * time.Second

// serverPoll holds the own view of the server at each of several addresses.
type serverPoll []polledServer

type polledServer struct {
	address  string
	status   *apiv1.ServerStatusResponse // nil if err is set
	err      error
	extra    bool              // the cluster does not list the address, so it does not count for a majority
	listed   *apiv1.ServerInfo // what another server knows of one that does not respond; may be nil
	indirect bool              // the server responds at address, but not at the one that it advertises
}

func (cmd *statusCmd) givenAddresses() []string {
	if addresses, _ := cmd.Endpoints(); len(addresses) > 0 {
		return addresses
	}
	return []string{lookupclient.DefaultServer}
}

// poll queries the addresses concurrently.
func (cmd *statusCmd) poll(ctx context.Context, addresses []string) serverPoll {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	var tasks sync.WaitGroup
	p := make(serverPoll, len(addresses))
	for i, address := range addresses {
		p[i].address = address
		tasks.Go(func() { p[i].status, p[i].err = cmd.ServerStatus(ctx, address, &apiv1.ServerStatusRequest{}) })
	}
	tasks.Wait()
	return p
}

// pollCluster queries the discovered and the given addresses.
func (cmd *statusCmd) pollCluster(ctx context.Context, c *lookupclient.Client) serverPoll {
	discovery, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	d, _ := apiv1.NewClusterClient(c.Conn()).Discover(discovery, &apiv1.DiscoverRequest{}) // the given addresses remain
	discovered := d.GetServers().GetAddresses()
	var p serverPoll
	for i, s := range cmd.poll(ctx, slices.Concat(discovered, cmd.givenAddresses())) {
		s.extra = len(discovered) > 0 && i >= len(discovered)
		if !slices.ContainsFunc(p, s.isSame) {
			p = append(p, s)
		}
	}
	return p.mergeIndirect()
}

// mergeIndirect drops the advertised address of each server that responds only at another one, such
// as a forwarded port.
func (p serverPoll) mergeIndirect() serverPoll {
	merged := map[string]bool{} // by advertised address
	for i, s := range p {
		advertised := slices.IndexFunc(p, func(other polledServer) bool {
			return other.err != nil && !other.extra && other.address == s.status.GetGrpcAddress()
		})
		if advertised >= 0 {
			p[i].indirect, p[i].extra = true, false
			merged[p[advertised].address] = true
		}
	}
	return slices.DeleteFunc(p, func(s polledServer) bool { return merged[s.address] })
}

// isPartial reports whether servers that do not respond may only be out of this machine's reach.
func (p serverPoll) isPartial() bool {
	return slices.ContainsFunc(p, func(s polledServer) bool { return s.indirect }) &&
		slices.ContainsFunc(p, func(s polledServer) bool { return s.err != nil && !s.extra })
}

// listServers adds to p the servers that each responding server knows, and so names the addresses that
// do not respond.
func (cmd *statusCmd) listServers(ctx context.Context, p serverPoll) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	var tasks sync.WaitGroup
	for _, s := range p {
		if s.err != nil {
			continue
		}
		tasks.Go(func() {
			resp, err := cmd.ServerStatus(ctx, s.address, &apiv1.ServerStatusRequest{ListServers: true})
			if err == nil {
				s.status.Servers = resp.Servers
			}
		})
	}
	tasks.Wait()
	listed := map[string]*apiv1.ServerInfo{} // by address
	for _, s := range p {
		for _, info := range s.status.GetServers() {
			listed[info.GrpcAddress] = info
		}
	}
	for i := range p {
		p[i].listed = listed[p[i].address]
	}
}

// unreachableInfo returns the row of a server that does not respond. Its role is unknown.
func (s polledServer) unreachableInfo() *apiv1.ServerInfo {
	return &apiv1.ServerInfo{
		Name: s.listed.GetName(), Version: s.listed.GetVersion(),
		GrpcAddress: s.address, RaftAddress: s.listed.GetRaftAddress(), HttpAddress: s.listed.GetHttpAddress(),
	}
}

// isSame reports whether two results belong to one process, which may have several addresses.
func (s polledServer) isSame(other polledServer) bool {
	if s.err != nil || other.err != nil {
		return s.address == other.address
	}
	return s.status.Incarnation == other.status.Incarnation && s.status.GrpcAddress == other.status.GrpcAddress
}

// describeFailure returns why an address does not respond, and the next step.
func (s polledServer) describeFailure() string {
	cause := s.err.Error()
	if e, ok := errors.AsType[*lookupclient.Error](s.err); ok {
		cause = strings.TrimPrefix(e.Message, "no server could be reached: "+s.address+": ")
	}
	next := "if that server has exited, its error names the cause; otherwise check --server, its --grpc-addr and the firewall"
	if strings.Contains(cause, "tls: ") {
		next = "check that server's --tls-cert, --tls-key and --tls-ca: all certificates must come from one CA, and name the server's host"
	}
	return fmt.Sprintf("%s does not respond: %s; %s", s.address, cause, next)
}

// separateClusters describes the clusters if there are several, and otherwise returns "".
func (p serverPoll) separateClusters() string {
	servers := map[string][]string{} // by cluster
	for _, s := range p {
		if id := s.status.GetCluster(); id != "" {
			servers[id] = append(servers[id], s.status.Name+" at "+s.address)
		}
	}
	if len(servers) < 2 {
		return ""
	}
	var clusters []string
	for _, id := range slices.Sorted(maps.Keys(servers)) {
		clusters = append(clusters, fmt.Sprintf("%s (%s)", id, strings.Join(servers[id], ", ")))
	}
	return fmt.Sprintf("the addresses belong to %d separate clusters: %s; correct --server, or keep the cluster that has your data "+
		"(to see which, stop each server and run berth snapshot save FILE --data-dir DIR), "+
		"and restart the servers of the others together, each with --join and a new, empty --data-dir",
		len(clusters), strings.Join(clusters, ", "))
}

// problems returns what the responses show.
func (p serverPoll) problems() (list []string) {
	if separate := p.separateClusters(); separate != "" {
		list = append(list, separate)
	}
	for _, s := range p {
		list = append(list, s.status.GetProblems()...)
	}
	return list
}

// amend adds to the leader's status what the leader cannot know. An address outside the cluster is
// only a warning, because lists of addresses outlive their servers. Another cluster is a problem, unless
// the caller has pinned this one with --cluster.
func (p serverPoll) amend(resp *apiv1.StatusResponse, pinned bool) {
	warn := func(message string) {
		resp.Warnings = append(resp.Warnings, &apiv1.Warning{Code: apiv1.Warning_ADDRESS_UNREACHABLE, Message: message})
	}
	if separate := p.separateClusters(); separate != "" && !pinned {
		resp.Problems = append(resp.Problems, separate)
	}
	for _, s := range p {
		switch {
		case errors.Is(s.err, lookupclient.ErrPermissionDenied): // the leader admits it, but a rollout would end that
			resp.Problems = append(resp.Problems, fmt.Sprintf("%s refuses this command's certificate: %v; "+
				"issue it with berth certs --role, or give the servers --grant ROLE=PATTERN", s.address, s.err))
			continue
		case s.err != nil:
			warn(s.describeFailure())
			continue
		case s.status.Cluster == "":
			for _, cause := range s.status.Problems {
				warn(cause)
			}
		case s.status.Cluster != resp.Cluster && pinned:
			warn(fmt.Sprintf("%s belongs to cluster %s; correct --server", s.address, s.status.Cluster))
		default:
			resp.Problems = append(resp.Problems, s.status.Problems...)
		}
		unreachable := func(x *apiv1.ServerInfo) bool { return x.Name == s.status.Name && !x.Reachable }
		runsRaft := s.status.Role != apiv1.Role_FORMING // otherwise the leader has named the cause
		if s.status.Cluster == resp.Cluster && runsRaft && slices.ContainsFunc(resp.Servers, unreachable) {
			resp.Problems = append(resp.Problems, fmt.Sprintf("%s runs, but the leader cannot reach its Raft address %s; "+
				"open that port, or correct its --raft-addr or --advertise", s.status.Name, s.status.RaftAddress))
		}
	}
}

// status returns a status that no leader has confirmed. It is healthy if a majority responds.
func (p serverPoll) status() *apiv1.StatusResponse {
	resp := &apiv1.StatusResponse{}
	if p.separateClusters() == "" {
		resp.Problems = append([]string{"no leader"}, p.electionProblems()...)
		if s, found := p.leader(); found {
			resp.Problems = []string{s.status.Name + " leads, but the call did not succeed through it: " +
				"check that the other servers reach its Raft port"}
		}
	}
	resp.Problems = append(resp.Problems, p.problems()...)
	if p.isPartial() {
		resp.Problems = append(resp.Problems, "a running server does not respond at its advertised address, "+
			"so the others cannot be checked from here, and may have a leader")
	}
	up, down := 0, 0
	for _, polled := range p {
		s := polled.status
		if s == nil {
			resp.Problems = append(resp.Problems, polled.describeFailure())
			if !polled.extra {
				down++
				resp.Servers = append(resp.Servers, polled.unreachableInfo())
			}
			continue
		}
		if !polled.extra {
			up++
		}
		resp.Cluster, resp.Term = cmp.Or(resp.Cluster, s.Cluster), max(resp.Term, s.Term)
		if s.Generation != nil {
			resp.Generation = new(max(resp.GetGeneration(), *s.Generation))
		}
		resp.Servers = append(resp.Servers, &apiv1.ServerInfo{
			Name:        s.Name,
			Role:        s.Role,
			Reachable:   true,
			Index:       s.Index,
			Digest:      s.Digest,
			ReadLease:   s.ReadLease,
			GrpcAddress: s.GrpcAddress,
			RaftAddress: s.RaftAddress,
			HttpAddress: s.HttpAddress,
			Version:     s.Version,
		})
	}
	resp.Healthy = up > down
	return resp
}

// leader returns the server that reports itself as the leader of the newest term.
func (p serverPoll) leader() (_ polledServer, found bool) {
	var term uint64
	for _, polled := range p {
		term = max(term, polled.status.GetTerm())
	}
	for _, polled := range p {
		if s := polled.status; s.GetRole() == apiv1.Role_LEADER && s.Term == term {
			return polled, true
		}
	}
	return polledServer{}, false
}

//go:build system && linux

package agent

import (
	"context"
	"net/http"
	"slices"
	"syscall"
	"testing"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/peerconns"
)

// The rule: an agent opens connections to another only as its work needs them, also in a stop or a backlog.

// relayHost is a second loopback address, at which a relay can have the same port as the owner.
const relayHost = "127.0.0.2"

// agentPair is an owner behind a relay, and a gateway that forwards to it.
type agentPair struct {
	*agentLab
	owner, gateway *proctest.Agent
	relay          *peerconns.Relay
	hasTLS         bool
}

func forEachAgentPair(t *testing.T, test func(*testing.T, *agentPair)) {
	t.Run("without TLS", func(t *testing.T) { test(t, startAgentPair(t, false)) })
	t.Run("with TLS", func(t *testing.T) { test(t, startAgentPair(t, true)) })
}

func startAgentPair(t *testing.T, hasTLS bool) *agentPair {
	p := &agentPair{agentLab: newAgentLab(t), hasTLS: hasTLS}
	var certificate []string
	if hasTLS {
		certificate = p.IssueForAll()
	}
	p.StartServers(1, append(certificate, "--member-ttl=5m")...)

	peerPort := p.Address()
	p.relay = peerconns.NewRelay(t, relayHost+":"+proctest.Port(peerPort), peerPort)
	flags := []string{docRoute, "--peer-listen=" + peerPort, "--advertise=" + relayHost, "--linger=1h"}
	p.owner = p.StartAgents(1, docService, slices.Concat(flags, certificate)...)[0]

	p.gateway = p.NewAgent("gateway", nil, slices.Concat([]string{docRoute}, certificate)...)
	p.gateway.Start()
	p.gateway.AwaitReady()
	p.Must(p.forward(t.Context()))
	return p
}

func (p *agentPair) forward(ctx context.Context) error {
	req, err := http.NewRequestWithContext(ctx, "GET", "http://"+p.gateway.Listen+"/docs/a/ok", nil)
	if err != nil {
		return err
	}
	return labDo(req).want(http.StatusOK)
}

func TestAgent_Connections_Linger(t *testing.T) {
	t.Parallel()
	forEachAgentPair(t, func(t *testing.T, p *agentPair) {
		user := &http.Client{Transport: &http.Transport{}}
		defer user.CloseIdleConnections()
		p.owner.Signal(syscall.SIGTERM)
		proctest.Await(t, "the owner closes no user's connection", func() bool {
			resp, err := user.Get("http://" + p.owner.Listen + "/docs/a/ok")
			p.Must(err)
			p.Must(resp.Body.Close())
			return resp.Close
		})
		p.relay.WantReuse(t, p.forward)

		// The gateway's idle connection does not keep an owner without keys from exiting.
		p.Must(p.Client.Remove(t.Context(), docID("a"), 0, nil))
		p.Must(wantEqual("exit status", p.owner.Status(), 0))
	})
}

func TestAgent_Connections_Backlog(t *testing.T) {
	t.Parallel()
	forEachAgentPair(t, func(t *testing.T, p *agentPair) {
		if p.hasTLS {
			p.relay.WantFewHandshakes(t, p.forward)
		} else {
			p.relay.WantNoLimit(t, p.forward)
		}
	})
}

//go:build system && linux

package agent

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/internal/proctest"
)

// Only the server has ca.crl, and no process has a flag for it.
func TestRevocations_ReachAgentsAndGateways(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	l.StartServers(1, l.issue("s1", "--host=127.0.0.1")...)
	l.Must(os.WriteFile(l.Path("ca.crt"), []byte(l.Read("certs/ca.crt")), 0o644))
	flags := func(name, role string, more ...string) []string {
		return slices.Concat(l.issue(name, "--role="+role), []string{"--tls-ca", l.Path("ca.crt"), docRoute}, more)
	}
	memberPeer, idlePeer := l.Address(), l.Address()
	member := l.StartAgents(1, docService, flags("docs", "member", "--peer-listen", memberPeer)...)[0]
	neverListens := func(string) []string { return []string{"sleep", "600"} }
	idle := l.NewAgent("idle", neverListens, flags("idle", "member", "--peer-listen", idlePeer)...)
	idle.Start()
	gateway := l.NewAgent("gateway", nil, flags("gateway", "client")...)
	gateway.Start()
	gateway.AwaitReady()

	l.certs("leaked", "--role=client")
	accepts := func(peer, name string) bool { return l.accepts("https://"+peer+"/docs/a", "certs/"+name) }
	l.Await("the access of a valid certificate", func() error {
		return errors.Join(wantEqual("member", accepts(memberPeer, "leaked"), true), wantEqual("idle", accepts(idlePeer, "leaked"), true))
	})
	l.certs("revoke", "leaked")
	for _, a := range []*proctest.Agent{member, idle, gateway} {
		l.Await("the list at "+a.Name, func() error {
			metrics := labRequest("GET", a.Admin, "/metrics").body
			return wantEqual("in force", strings.Contains(metrics, `crl="1 revoked`), true)
		})
	}
	for _, peer := range []string{memberPeer, idlePeer} {
		l.Must(wantEqual("revoked certificate accepted", accepts(peer, "leaked"), false))
		l.Must(wantEqual("valid certificate accepted", accepts(peer, "gateway"), true))
	}
}

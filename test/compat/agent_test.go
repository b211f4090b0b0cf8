package compat

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
)

const agentRoutes = `route:
  - doc=/docs/{key}
  - doc=/{tenant}/files/{key...}
  - doc=/ws?room={key}
  - doc=/api X-Doc:{key}
`

const agentSettings = `hooks: /berth
pass: [/static]
label: {zone: a}
alarms: true
max-hooks: 2
access-log: true
`

// agentTargets are requested through each agent. The request also has a header with a key.
var agentTargets = []string{"/docs/a%20b/edit?x=1", "/acme/files/1", "/ws?room=1", "/api/items", "/static/a", "/ws", "/other", "/berth/activate"}

// agent is a process of berth agent. Its field http is the address of --admin-listen.
type agent struct {
	server
	listen string
}

// serviceReply is the response of testdata/client/service.go.
type serviceReply struct {
	Name, Seen string
	Count      int
	Hooks      json.RawMessage
}

// checkAgent serves one kind with an agent and a gateway of each version.
func checkAgent(t *testing.T, release, tree *version) {
	c := newCluster(t)
	c.servers = c.servers[:1]
	c.serveAll(release, "--member-ttl=10m", "--activation-timeout=1m")
	must(t, os.WriteFile(c.path("gateway.yaml"), []byte(agentRoutes), 0o600))
	must(t, os.WriteFile(c.path("agent.yaml"), []byte(agentRoutes+agentSettings), 0o600))
	before, after := c.startAgent(release, "before"), c.startAgent(tree, "after")
	entrances := []*agent{before, after, c.startAgent(release, ""), c.startAgent(tree, "")}

	count := 0
	expectOwner := func(owner *agent) {
		t.Helper()
		for i, a := range entrances {
			count++
			if status, got := c.post(a, "/docs/moved"); got.Name != owner.name || got.Count != count {
				t.Fatalf("entrance %d: got status %d and count %d from %q, want count %d from %q", i, status, got.Count, got.Name, count, owner.name)
			}
		}
	}
	c.call(release, "place", "doc/moved", "doc/1", "doc/a b")
	observed := map[*agent]facts{}
	for _, owner := range []*agent{before, after, before, after} { // twice, so that each has seen all hooks
		for _, id := range []string{"doc/moved", "doc/1", "doc/a b"} {
			c.call(release, "move", id, "--to", owner.name)
		}
		expectOwner(owner)
		eventually(t, "the alarm hook", func() error {
			if _, got := c.post(owner, "/static/a"); !strings.Contains(string(got.Hooks), `"alarm"`) {
				return fmt.Errorf("got only %s", got.Hooks)
			}
			return nil
		})
		observed[owner] = c.observeAgent(owner, entrances)
	}
	expect(t, "agent", "requests, hooks and metrics", observed[before], observed[after], 25)

	entrances = slices.Delete(entrances, 1, 2)
	if status := after.stop(syscall.SIGTERM); status != 0 {
		t.Errorf("got exit status %d, want 0:\n%s", status, after.logTail())
	}
	expectOwner(before)
}

// observeAgent returns what the service and the clients of the keys' owner see.
func (c *cluster) observeAgent(owner *agent, entrances []*agent) facts {
	f := facts{}
	for i, target := range agentTargets {
		status, want := c.post(owner, target)
		f.add("%s gets %d: %s", target, status, want.Seen)
		addShape(c.t, f, "hooks", want.Hooks)
		if !strings.Contains(want.Seen, `"doc/`) {
			continue
		}
		for _, a := range entrances {
			if _, got := c.post(a, target); got.Seen != want.Seen {
				c.t.Errorf("target %d through %v: the service saw %s, want %s", i, a.cmd, got.Seen, want.Seen)
			}
		}
	}
	metrics, err := c.get(&owner.server, "/metrics")
	must(c.t, err)
	addMetrics(f, string(metrics))
	maps.DeleteFunc(f, func(fact string, _ bool) bool { return strings.Contains(fact, `="`) }) // values of labels depend on timing
	return f
}

// startAgent starts an agent, or a gateway if name is empty, and waits until it is ready.
func (c *cluster) startAgent(v *version, name string) *agent {
	a := &agent{server{name: name, http: freeAddress(c.t)}, freeAddress(c.t)}
	args := []string{"agent", "--server", c.addresses(), "--listen", a.listen, "--admin-listen", a.http}
	if name == "" {
		args = append(args, "--config=gateway.yaml")
	} else {
		upstream := freeAddress(c.t)
		args = append(args, "--config=agent.yaml", "--name", name, "--upstream", upstream, "--", v.client(), "service", upstream, name)
	}
	a.process = start(c.t, c.command(v.berth(), args...))
	c.awaitReady(&a.server)
	return a
}

func (c *cluster) post(a *agent, target string) (status int, reply serviceReply) {
	request, err := http.NewRequest(http.MethodPost, "http://"+a.listen+target, strings.NewReader("body"))
	must(c.t, err)
	request.Host = "docs.example"
	request.Header.Set("X-Doc", "1")
	response, err := c.http.Do(request)
	must(c.t, err)
	defer response.Body.Close()
	if response.StatusCode == http.StatusOK {
		must(c.t, json.NewDecoder(response.Body).Decode(&reply))
	}
	return response.StatusCode, reply
}

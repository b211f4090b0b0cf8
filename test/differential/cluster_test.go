package differential

import (
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/child"
	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/internal/localcluster"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

const (
	program = "../../bin/berth"
	// waitMax limits each wait. Only a test that fails reaches it.
	waitMax = 30 * time.Second
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// eventually reports whether condition becomes true in time.
func eventually(condition func() bool) bool {
	for begin := time.Now(); !condition(); time.Sleep(time.Millisecond + time.Since(begin)/10) {
		if time.Since(begin) > waitMax {
			return false
		}
	}
	return true
}

func await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	if !eventually(condition) {
		t.Fatal("timed out waiting for ", what)
	}
}

// start runs berth until the test ends, and then sends it a signal.
func start(t *testing.T, stop os.Signal, args ...string) *child.Process {
	cmd := exec.Command(program, args...)
	cmd.Env, cmd.SysProcAttr = child.Environment(), child.Attributes()
	log := filepath.Join(t.TempDir(), "log")
	p, err := child.StartLogged(cmd, log)
	check(t, err)
	t.Cleanup(func() {
		_ = p.Signal(stop)
		<-p.Done()
		if t.Failed() {
			t.Logf("berth %v:\n%s", args, child.Tail(log, 2000))
		}
	})
	return p
}

// cluster is three server processes.
type cluster struct{ state *localcluster.State }

func startCluster(t *testing.T) *cluster {
	c, dir := &cluster{}, filepath.Join(t.TempDir(), "cluster")
	start(t, syscall.SIGTERM, "dev", "--data-dir", dir, "--port", "0", "--hosts", "0")
	await(t, "the servers", func() bool {
		c.state, _ = localcluster.Load(dir)
		return c.state != nil && len(c.state.Servers) == 3 && c.state.Servers[2].PID != 0
	})
	return c
}

func (c *cluster) client(t *testing.T) *lookupclient.Client {
	client, err := lookupclient.Open(lookupclient.Config{Servers: c.state.Addresses(), Cache: 1000, Timeout: waitMax})
	check(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// killServer kills the server that the seed selects, which may be the leader.
func (c *cluster) killServer(t *testing.T, seed uint64) {
	server := c.state.Servers[seed%3]
	if server.PID == 0 {
		t.Fatalf("server %s is not running", server.Name)
	}
	check(t, syscall.Kill(server.PID, syscall.SIGKILL))
}

const agentKind = "agent-lot"

// agents are two agents that each have a copy of the application, and a gateway.
type agents struct{ owner, other, gateway *agent }

type agent struct {
	name           placement.MemberID
	address, admin string
	process        *child.Process
}

// startAgents starts the agents, and places all keys on the first.
func (c *cluster) startAgents(t *testing.T) *agents {
	a := &agents{gateway: c.startAgent(t), owner: c.startAgentWithService(t, "agent-owner")}
	client := c.client(t)
	for _, id := range identitiesOf(agentKind) {
		_, _, err := client.Place(t.Context(), id)
		check(t, err)
	}
	a.other = c.startAgentWithService(t, "agent-other")
	await(t, "the gateway", a.gateway.isReady)
	return a
}

func (a *agents) paths() []path {
	return []path{
		{name: "owning agent", address: a.owner.address, relayed: true, agent: true},
		{name: "forwarding agent", address: a.other.address, relayed: true, agent: true},
		{name: "gateway agent", address: a.gateway.address, relayed: true, agent: true},
	}
}

func (c *cluster) startAgent(t *testing.T, args ...string) *agent {
	a := &agent{address: freeport.Address(t), admin: freeport.Address(t)}
	a.process = start(t, os.Kill, append([]string{
		"agent", "--server", strings.Join(c.state.Addresses(), ","), "--route", agentKind + "=/lots/{key}",
		"--listen", a.address, "--admin-listen", a.admin,
	}, args...)...)
	return a
}

// startAgentWithService serves the upstream from this process. The agent's command only shows
// when the agent expects the port to open.
func (c *cluster) startAgentWithService(t *testing.T, name string) *agent {
	upstream, marker := freeport.Address(t), filepath.Join(t.TempDir(), "started")
	a := c.startAgent(t, "--name", name, "--upstream", upstream, "--", "sh", "-c", `touch "$0"; exec sleep 3600`, marker)
	a.name = placement.MemberID(name)
	await(t, "the command of "+name, func() bool {
		_, err := os.Stat(marker)
		return err == nil
	})
	l, err := net.Listen("tcp", upstream)
	check(t, err)
	serve(t, l, bareApplication(), 0)
	await(t, name, a.isReady)
	return a
}

func (a *agent) isReady() bool {
	resp, err := http.Get("http://" + a.admin + "/readyz")
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

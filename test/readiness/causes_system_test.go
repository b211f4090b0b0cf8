//go:build system

package readiness

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/berth/berth/internal/proctest"
)

// cause is a reason why it is not safe to stop a server.
type cause struct {
	// begin returns the affected server, and how to repair it.
	begin func(*cluster) (_ *proctest.Server, repair func())
	// check is the line of that server's /readyz that fails, or "" if only the leader can notice.
	check string
	// problem matches the line of berth status after the server's name.
	problem string
}

var causes = map[string]cause{
	"no heartbeats":           {dropRaftMessages, "leader", "is not ready: leader: none"},
	"calls to the leader":     {dropCallsToLeader, "leader", "is not ready: leader: .*calls to it fail"},
	"lagging":                 {dropEntries, "lookup", "is not ready: lookup: .*not caught up"},
	"lagging after a restart": {restartWithoutEntries, "registered", "is not ready: registered: .*not caught up"},
	"not added":               {joinWithoutRaftMessages, "cluster", "is not ready: cluster: .*Raft port"},
	"not promoted":            {joinInOccupiedSlot, "voter", "is not ready: voter: "},
	"invalid certificate":     {replaceCertificate, "certificate", "is not ready: certificate: .*" + advertisedHost},
	"followers partitioned":   {partitionFollowers, "", "cannot reach s"},
	"stopped":                 {stopFollower, "", "is not reachable"},
}

func dropRaftMessages(c *cluster) (*proctest.Server, func()) {
	c.breakIf(func(l link, _ []byte) bool { return l.to == c.follower.Name && l.kind == raftMessages })
	return c.follower, c.heal
}

func dropCallsToLeader(c *cluster) (*proctest.Server, func()) {
	c.breakIf(func(l link, _ []byte) bool { return l == link{c.follower.Name, c.leader.Name, peerCalls} })
	return c.follower, c.heal
}

// dropEntries lets only heartbeats through. Each log entry has a field AppendedAt.
func dropEntries(c *cluster) (*proctest.Server, func()) {
	c.breakIf(func(l link, data []byte) bool {
		return l.to == c.follower.Name && bytes.Contains(data, []byte("AppendedAt"))
	})
	c.mustRun(c.client("block", "cart/1")...)
	return c.follower, c.heal
}

// restartWithoutEntries gives the server a new address. With the old one, it could find its registration
// in its own log, and would need no further entry.
func restartWithoutEntries(c *cluster) (*proctest.Server, func()) {
	c.follower.Kill()
	dropEntries(c)
	c.follower.Admin = c.Address()
	c.follower.Restart("--http-addr", c.follower.Admin)
	return c.follower, c.heal
}

func joinWithoutRaftMessages(c *cluster) (*proctest.Server, func()) {
	c.breakIf(func(l link, _ []byte) bool { return l.to == "s4" && l.kind == raftMessages })
	return c.addServer("--name", "s4"), c.heal
}

func joinInOccupiedSlot(c *cluster) (*proctest.Server, func()) {
	return c.addServer("--slot", c.follower.Name), c.follower.Kill
}

// addServer starts a server that joins the cluster under a name or in a slot.
func (c *cluster) addServer(flag, name string) *proctest.Server {
	s := &proctest.Server{Raft: c.Address(), GRPC: c.Address()}
	s.Admin = c.Address()
	s.Process = c.Berth(name, slices.Concat([]string{
		"serve", flag, name, "--data-dir", "added", "--join", c.leader.Raft, "--raft-addr", s.Raft, "--grpc-addr", s.GRPC, "--http-addr", s.Admin,
	}, serveFlags)...)
	c.proxy(c.Lab, s)
	s.Start()
	return s
}

// replaceCertificate installs one that lacks the advertised host. The open connections keep working.
func replaceCertificate(c *cluster) (*proctest.Server, func()) {
	install := func(name string, hosts ...string) {
		c.mustRun("certs", name, "--host", strings.Join(hosts, ","))
		for _, suffix := range []string{".crt", ".key"} {
			c.Must(os.Rename(c.Path("certs/"+name+suffix), c.Path("certs/"+c.follower.Name+suffix)))
		}
	}
	install("wrong", "127.0.0.1")
	return c.follower, func() { install("correct", "127.0.0.1", advertisedHost) }
}

func partitionFollowers(c *cluster) (*proctest.Server, func()) {
	c.breakIf(func(l link, _ []byte) bool { return l.from != c.leader.Name && l.to != c.leader.Name })
	return c.follower, c.heal
}

func stopFollower(c *cluster) (*proctest.Server, func()) {
	c.follower.Kill()
	return c.follower, func() { c.follower.Restart() }
}

func TestUnreadiness(t *testing.T) {
	var cases sync.WaitGroup // they mostly wait, so -parallel would be too low
	for name, tt := range causes {
		cases.Go(func() { t.Run(name, tt.run) })
	}
	cases.Wait()
}

func (tt cause) run(t *testing.T) {
	c := newCluster(t, tt.check == "certificate")
	s, repair := tt.begin(c)
	if tt.check != "" {
		c.awaitUnready(s, tt.check)
	}
	want := regexp.MustCompile(`(?m)^! ` + s.Name + `\S* ` + tt.problem)
	c.Await("a status like "+want.String(), func() error {
		out, status := c.Output(c.client("status", "--wait=500ms")...)
		if status == 0 {
			t.Fatalf("berth status --wait succeeds:\n%s", out)
		}
		if !want.MatchString(out) {
			return fmt.Errorf("exit status %d:\n%s", status, out)
		}
		return nil
	})
	repair()
	c.awaitHealthy()
	c.leader.Kill() // the others need each other both to elect a leader and to commit
	c.mustRun(c.client("block", "cart/2", "--timeout=45s")...)
}

var checkLine = regexp.MustCompile(`(?m)^\[.\](\w+)`)

// awaitUnready waits until a check of /readyz fails, and the gRPC health service agrees. It also
// verifies that each of the server's checks has a cause in the table.
func (c *cluster) awaitUnready(s *proctest.Server, check string) {
	var lines string
	c.Await("a failure of the check "+check, func() error {
		lines = c.readyz(s)
		if !strings.Contains(lines, "[-]"+check) {
			return fmt.Errorf("/readyz: %s", lines)
		}
		if got := c.grpcHealth(s); got != healthpb.HealthCheckResponse_NOT_SERVING {
			return fmt.Errorf("the gRPC health is %v", got)
		}
		return nil
	})
	for _, line := range checkLine.FindAllStringSubmatch(lines, -1) {
		if !slices.ContainsFunc(slices.Collect(maps.Values(causes)), func(tt cause) bool { return tt.check == line[1] }) {
			c.T.Errorf("no cause makes the check %q fail", line[1])
		}
	}
}

// Under load, the followers are always some entries behind.
func TestHealthyUnderLoad(t *testing.T) {
	c := newCluster(t, false)
	first := c.awaitHealthy().Read.Index
	load := c.Berth("load", c.client("bench", "lock", "--duration=3m")...).Start()
	c.Await("the load", func() error {
		if index := c.awaitHealthy().Read.Index; index < first+1000 {
			return fmt.Errorf("the log is at index %d", index)
		}
		return nil
	})
	select {
	case <-load.Done():
		t.Errorf("the load has ended early:\n%s", load.Log())
	default:
	}
}

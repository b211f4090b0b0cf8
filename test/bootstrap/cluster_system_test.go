//go:build system

package bootstrap

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient/apiv1"
)

// flags is a server's command line.
type flags map[string]string

// server is a berth serve with the command line that it has, and the one that it should have.
type server struct {
	*proctest.Process
	flags, correct flags
}

// cluster is three servers with the command line of docs/operations.md, on loopback.
type cluster struct {
	*proctest.Lab
	servers []*server
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{Lab: proctest.New(t)}
	for i := range 3 {
		name := fmt.Sprint("s", i+1)
		c.issue(name, "--host", "localhost")
		c.servers = append(c.servers, &server{correct: flags{
			"name": name, "data-dir": name, "raft-addr": c.Address(), "grpc-addr": c.Address(), "http-addr": c.Address(),
			"advertise": "localhost", "expect": "3",
			"tls-cert": "certs/" + name + ".crt", "tls-key": "certs/" + name + ".key", "tls-ca": "certs/ca.crt",
		}})
	}
	c.issue("alice", "--role", "admin")
	for _, s := range c.servers {
		s.correct["join"] = c.addresses("localhost", "raft-addr")
		s.flags = maps.Clone(s.correct)
	}
	return c
}

func (c *cluster) issue(args ...string) { c.mustRun(append([]string{"certs"}, args...)...) }

func (c *cluster) mustRun(args ...string) {
	if out, status := c.Output(args...); status != 0 {
		c.T.Fatal(out)
	}
}

// addresses lists one port of each server.
func (c *cluster) addresses(host, flag string) string {
	var list []string
	for _, s := range c.servers {
		list = append(list, host+":"+proctest.Port(s.correct[flag]))
	}
	return strings.Join(list, ",")
}

func (c *cluster) start(s *server) {
	args := []string{"serve"}
	for name, value := range s.flags {
		args = append(args, "--"+name+"="+value)
	}
	s.Process = c.Berth(s.correct["name"], args...).Start()
}

func (s *server) exited() bool {
	select {
	case <-s.Done():
		return true
	default:
		return false
	}
}

var operatorFlags = []string{"--tls-cert=certs/alice.crt", "--tls-key=certs/alice.key", "--tls-ca=certs/ca.crt"}

func (c *cluster) status(servers string, more ...string) (output string, status int) {
	args := []string{"status", "--strict", "--timeout=1s", "--wait=300ms", "--server", servers}
	return c.Output(slices.Concat(args, operatorFlags, more)...)
}

// awaitDiagnosis waits until berth status fails or warns, and its output or the error of a server that has
// exited matches want. No line of a log counts.
func (c *cluster) awaitDiagnosis(want string) {
	c.Await("a diagnosis like "+want, func() error {
		out, status := c.status(c.addresses("localhost", "grpc-addr"))
		for _, s := range c.servers {
			if _, message, ok := strings.Cut("\n"+s.Log(), "\nerror: "); ok && s.exited() {
				out += "exited: " + strings.ReplaceAll(message, "\n", " ") + "\n"
			}
		}
		silent := status == 0 && !strings.Contains(out, "warning: ")
		if silent || !regexp.MustCompile(want).MatchString(out) {
			return fmt.Errorf("exit status %d:\n%s", status, out)
		}
		c.T.Log(out)
		return nil
	})
}

// correctAll restarts the servers that have a wrong command line or have exited.
func (c *cluster) correctAll() {
	wrong := slices.DeleteFunc(slices.Clone(c.servers), func(s *server) bool { return maps.Equal(s.flags, s.correct) && !s.exited() })
	for _, s := range wrong {
		s.Kill()
	}
	for _, s := range wrong {
		s.flags = s.correct
		c.start(s)
	}
}

// awaitHealthy waits for one cluster of three voters at the correct addresses, which passes --strict.
func (c *cluster) awaitHealthy() {
	c.Await("a healthy cluster", func() error {
		out, status := c.status(c.addresses("localhost", "grpc-addr"), "--output=json")
		var resp apiv1.StatusResponse
		err := protojson.Unmarshal([]byte(out), &resp)
		same := slices.EqualFunc(resp.Servers, c.servers, func(got *apiv1.ServerInfo, want *server) bool {
			raft := "localhost:" + proctest.Port(want.correct["raft-addr"])
			return got.Name == want.correct["name"] && got.RaftAddress == raft && got.Role != apiv1.Role_NONVOTER
		})
		if err != nil || status != 0 || !same || strings.Contains(out, "ADDRESS_UNREACHABLE") {
			return fmt.Errorf("exit status %d:\n%s", status, out)
		}
		return nil
	})
}

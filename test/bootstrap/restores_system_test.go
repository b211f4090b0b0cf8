//go:build system

package bootstrap

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
)

// A disk is what a server's data directory holds when it starts after the loss of its cluster.
type disk int

const (
	empty disk = iota
	restored
	old // the previous cluster's directory
)

// restores holds the disks of the three servers, and the diagnosis. The correction keeps only the first
// server's restored directory.
var restores = map[string]struct {
	disks [3]disk
	want  string
}{
	"on one":                     {[3]disk{restored, empty, empty}, harmless},
	"on two":                     {[3]disk{restored, restored, empty}, `s\d .*was restored.*empty --data-dir`},
	"on all":                     {[3]disk{restored, restored, restored}, `(?s)3 separate clusters.*s1 [^\n]*was restored`},
	"beside one old directory":   {[3]disk{restored, empty, old}, `s\d .*was restored.*empty --data-dir`},
	"beside two old directories": {[3]disk{restored, old, old}, `exited: .*belongs to another cluster.*after a restore`},
}

func TestRestores(t *testing.T) {
	var cases sync.WaitGroup // they mostly wait, so -parallel would be too low
	for name, tt := range restores {
		cases.Go(func() {
			t.Run(name, func(t *testing.T) { checkRestore(t, tt.disks, tt.want) })
		})
	}
	cases.Wait()
}

func checkRestore(t *testing.T, disks [3]disk, want string) {
	c := newCluster(t)
	for _, s := range c.servers {
		c.start(s)
	}
	c.awaitHealthy()
	c.mustRun(append([]string{"snapshot", "save", "backup.berth", "--server", c.addresses("localhost", "grpc-addr")}, operatorFlags...)...)
	for _, s := range c.servers {
		s.Kill()
	}
	for i, s := range c.servers {
		c.prepareDisk(s, disks[i])
	}
	for _, s := range c.servers {
		c.start(s)
	}
	if want != harmless {
		c.wantNoRestoredLeader(disks)
		c.awaitDiagnosis(want)
		c.correctAll()
	}
	c.awaitHealthy()
	if out, _ := c.status(c.addresses("localhost", "grpc-addr"), "--wait=30s"); !strings.Contains(out, "generation 30001 ") {
		t.Errorf("got the status\n%s\nwant the first restore's generation 30001", out)
	}
}

// prepareDisk sets the data directory that s starts with. Except on the first server, the correction needs
// a new one, because even an empty directory may have joined the wrong cluster by then.
func (c *cluster) prepareDisk(s *server, d disk) {
	name := s.correct["name"]
	switch d {
	case empty:
		s.flags["data-dir"] = name + "-empty"
	case restored:
		s.flags["data-dir"] = name + "-restored"
		c.mustRun("snapshot", "restore", "backup.berth", "--name", name, "--data-dir", s.flags["data-dir"], "--above-generation=30000")
	}
	s.correct["data-dir"] = name + "-new"
	if s == c.servers[0] {
		s.correct["data-dir"] = s.flags["data-dir"]
	}
}

// leaseWait is longer than a restored server waits for the old leases and for its election.
const leaseWait = 10 * time.Second

// wantNoRestoredLeader checks that no restored server has begun to serve after leaseWait.
func (c *cluster) wantNoRestoredLeader(disks [3]disk) {
	time.Sleep(leaseWait)
	for i, s := range c.servers {
		if disks[i] != restored {
			continue
		}
		name := s.correct["name"]
		if out, _ := c.status("localhost:" + proctest.Port(s.flags["grpc-addr"])); strings.Contains(out, "leader "+name) {
			c.T.Fatalf("%s serves beside another cluster:\n%s", name, out)
		}
	}
}

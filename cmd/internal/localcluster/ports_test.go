package localcluster

import (
	"net"
	"strconv"
	"testing"

	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/internal/testing/must"
)

// startIdle starts idle servers on any ports, and returns the Raft port of the first.
func startIdle(t *testing.T, dir string) (*Cluster, int) {
	t.Helper()
	c, err := (&Config{Dir: dir, Servers: 2, Port: PortAny}).startProcesses()
	must.Succeed(t, err)
	t.Cleanup(c.stop)
	_, text, _ := net.SplitHostPort(c.state.Servers[0].Raft)
	port, err := strconv.Atoi(text)
	must.Succeed(t, err)
	return c, port
}

// The other servers keep contacting a dead one. A new server with its name and port would take
// their hello to mean that it has lost its disk, and exit.
func TestStart_ReservesDeadServersPorts(t *testing.T) {
	dir := t.TempDir()
	for _, start := range []string{"first start", "restart"} {
		c, port := startIdle(t, dir)
		must.Succeed(t, c.Servers[0].Kill())
		c.ports.Close() // as when the starter of a detached cluster exits
		if p, err := freeport.Reserve(port, 1); err == nil {
			p.Close()
			t.Errorf("%s: port %d is free, want it reserved", start, port)
		}
		c.stop()
	}
}

func TestStart_AvoidsReservedPorts(t *testing.T) {
	dir := t.TempDir()
	c, previous := startIdle(t, dir)
	c.stop()
	// An error means that another test has reserved the port, which serves as well.
	if p, err := freeport.Reserve(previous, 1); err == nil {
		defer p.Close()
	}
	if _, port := startIdle(t, dir); port == previous {
		t.Errorf("the cluster took the reserved port %d, want another", port)
	}
}

package compat

import (
	"path/filepath"
	"testing"
)

func (v *version) statePrograms() string { return filepath.Join(v.bin, "state") }

// buildStatePrograms builds testdata/state in the cart's module, which has drivers for SQLite and PostgreSQL.
func (v *version) buildStatePrograms(t *testing.T) {
	goBuild(t, filepath.Join(v.src, "examples/cart"), v.statePrograms(), glob(t, "testdata/state/*.go")...)
}

func startOneServer(t *testing.T, v *version) *cluster {
	c := newCluster(t)
	c.servers = c.servers[:1]
	c.serveAll(v, "--member-ttl=10m", "--activation-timeout=1m")
	return c
}

// checkPeers lets each version call the other's peer route, and continue its values with a schema number.
func checkPeers(t *testing.T, release, tree *version) {
	c := startOneServer(t, release)
	startWallet := func(v *version) *counter {
		address, peerAddress := freeAddress(t), freeAddress(t)
		return c.startService(c.command(v.statePrograms(), "wallet", address, peerAddress), address, peerAddress)
	}
	want := 0
	expectNext := func(entrance *counter) {
		t.Helper()
		want++
		if got, err := c.increment(entrance, "1"); got != want || err != nil {
			t.Fatalf("at %s: got %d, %v; want %d\n%s", entrance.name, got, err, want, entrance.logTail())
		}
	}
	before := startWallet(release)
	expectNext(before)
	after := startWallet(tree)

	c.call(release, "move", "wallet/1", "--to", after.name)
	expectNext(after)
	c.call(release, "move", "counter/1", "--to", after.name)
	c.call(release, "move", "wallet/1", "--to", before.name)
	expectNext(before)
}

package compat

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

// checkRecords lets each version read the run record and the history file that the other has written.
func checkRecords(t *testing.T, release, tree *version) {
	for _, pair := range [][2]*version{{release, tree}, {tree, release}} {
		writer, reader := pair[0], pair[1]
		c := newCluster(t)
		c.servers = c.servers[:1]
		flags := []string{"--member-ttl=1h", "--history-mib=1", "--snapshot-entries=1"}
		// A cluster that the tree bootstraps has a feature level which the release cannot open.
		c.serveAll(release, flags...)
		if writer == tree {
			c.call(release, "block", "room/before-the-upgrade") // so the cluster's level is stored
			c.restart(tree, c.servers[0], flags...)
		}
		must(t, os.Mkdir(c.path("run"), 0o700))
		member := start(t, c.command(writer.client(), "recorded", c.addresses(), "crashed"))
		member.next()
		start(t, c.command(reader.berth(), append([]string{"member", "reap", "run"}, c.clientFlags()...)...))
		eventually(t, "the run record", func() error { return findInFiles(c.path("run/*"), "crashed") })
		member.stop(syscall.SIGKILL)
		// The lease is long, so only the reaper can end the placement.
		eventually(t, "the end of the placement", func() error { return findInFiles(c.path("s1/history/*"), "cart") })

		// After a snapshot, the restart replays no entry about the placement.
		c.call(writer, "block", "room/after-the-end")
		eventually(t, "a snapshot", func() error { return findInFiles(c.path("s1/snapshots/*"), "after-the-end") })
		c.restart(reader, c.servers[0], flags...)
		if got := c.call(reader, "lookup", "cart/crashed", "--history"); !bytes.Contains(got, []byte(`"member"`)) {
			t.Errorf("%s reads the history of %s: got %s, want the end of the placement", reader.name, writer.name, got)
		}
	}
}

func findInFiles(pattern, text string) error {
	files, _ := filepath.Glob(pattern)
	nested, _ := filepath.Glob(pattern + "/*")
	for _, file := range slices.Concat(files, nested) {
		if b, _ := os.ReadFile(file); bytes.Contains(b, []byte(text)) {
			return nil
		}
	}
	return fmt.Errorf("none of %q contains %q", files, text)
}

// checkRevocation gives a CRL to a server of one version. Those of the other must apply it.
func checkRevocation(t *testing.T, release, tree *version) {
	for _, pair := range [][2]*version{{release, tree}, {tree, release}} {
		c := newCluster(t)
		c.useTLS(release)
		for _, args := range [][]string{{"certs", "leaked", "--role=reader"}, {"certs", "valid", "--role=reader"}, {"certs", "revoke", "leaked"}} {
			output(t, c.command(pair[0].berth(), args...))
		}
		// Beside the CA file, all servers would read it.
		must(t, os.Rename(c.path("certs/ca.crl"), c.path("s1.crl")))
		c.serve(pair[0], c.servers[0], "--tls-crl=s1.crl")
		c.serve(pair[1], c.servers[1])
		c.serve(pair[1], c.servers[2])
		c.awaitReady(c.servers...)
		listAs := func(name string) error {
			return c.command(release.berth(), "list", "--server", c.servers[2].grpc,
				"--tls-cert=certs/"+name+".crt", "--tls-key=certs/"+name+".key", "--tls-ca=certs/ca.crt").Run()
		}
		eventually(t, "share the CRL", func() error {
			if valid, leaked := listAs("valid"), listAs("leaked"); valid != nil || leaked == nil {
				return fmt.Errorf("got %v with a valid certificate, and %v with a revoked one", valid, leaked)
			}
			return nil
		})
		for _, s := range c.servers {
			s.stop(syscall.SIGKILL)
		}
	}
}

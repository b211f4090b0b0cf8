package compat

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// checkEvents lists the past events during an upgrade, after all servers were killed, and after a rollback.
// The servers take a snapshot every second, so only their files of events can keep the past.
func checkEvents(t *testing.T, release, tree *version) {
	c := newCluster(t)
	flags := []string{"--timing=wan", "--snapshot-entries=1"}
	s1, s2 := c.servers[0], c.servers[1]
	hasEvents := release.atLeast("0.11.0")
	change := func(kind string) {
		c.call(tree, "kind", "set", kind, "--attempts=7")
		for _, s := range c.servers {
			eventually(t, "take a snapshot on "+s.name, func() error {
				// A name is stored as plain text.
				files, _ := filepath.Glob(filepath.Join(c.path(s.name), "snapshots", "*[0-9]", "state.bin"))
				for _, file := range files {
					if state, _ := os.ReadFile(file); bytes.Contains(state, []byte(kind)) {
						return nil
					}
				}
				return errors.New("no snapshot has the kind")
			})
		}
	}
	wantEvents := func(when string, s *server, texts ...string) {
		t.Helper()
		b, _ := c.command(tree.berth(), "events", "--server="+s.grpc).CombinedOutput() // the texts show the outcome
		for _, text := range texts {
			if !strings.Contains(string(b), text) {
				t.Errorf("%s: want %q through %s, got:\n%s", when, text, s.name, b)
			}
		}
	}

	c.serveAll(release, flags...)
	change("before")
	if !hasEvents {
		wantEvents("all servers are old", s1, "UNSUPPORTED_VERSION")
	}
	c.restart(tree, s1, flags...)
	change("mixed")
	wantEvents("only s1 is new", s2, "kind mixed")

	for _, s := range c.servers {
		s.stop(syscall.SIGKILL)
	}
	c.serveAll(tree, flags...)
	wantEvents("after kill -9", s2, "kind mixed")

	_, err := os.Stat(filepath.Join(c.path(s1.name), "events"))
	must(t, err)
	c.restart(release, s1, flags...)
	change("rolled-back")
	c.restart(tree, s1, flags...)
	wantEvents("after a rollback of s1", s1, "kind mixed", "kind rolled-back")
	if !hasEvents {
		wantEvents("after a rollback of s1", s1, "events may be missing up to")
	}
	c.checkDigests("after the rollback")
}

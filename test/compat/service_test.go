package compat

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// counterModule has the README's counter, which uses the packages service and sqlstate.
const counterModule = "examples/quickstart"

func (v *version) counter() string { return filepath.Join(v.bin, "counter") }

// buildCounter builds the last release's counter with this version's library.
func (v *version) buildCounter(t *testing.T) {
	source := filepath.Join(lastRelease(t).src, counterModule, "counter", "main.go")
	goBuild(t, filepath.Join(v.src, counterModule), v.counter(), source)
}

// counter is a process of that program.
type counter struct {
	*process
	name, address string
}

// checkService runs the counter of both versions on one database. Each forwards requests to the
// other, and continues the rows that the other has created or written.
func checkService(t *testing.T, release, tree *version) {
	c := startOneServer(t, release)
	counts := map[string]int{}
	expectNext := func(entrance *counter, key string) {
		t.Helper()
		counts[key]++
		if got, err := c.increment(entrance, key); err != nil || got != counts[key] {
			t.Fatalf("counter/%s at %s: got %d, %v; want %d\n%s", key, entrance.name, got, err, counts[key], entrance.logTail())
		}
	}

	before := c.startCounter(release) // it creates the table
	expectNext(before, "old")
	after := c.startCounter(tree)
	for _, owner := range []*counter{after, before, after} {
		c.call(release, "move", "counter/old", "--to", owner.name)
		expectNext(before, "old")
		expectNext(after, "old")
	}

	stop := func(p *counter) {
		if status := p.stop(syscall.SIGTERM); status != 0 {
			t.Fatalf("%s exited with status %d\n%s", p.name, status, p.logTail())
		}
	}
	stop(before)
	expectNext(after, "new")
	stop(after)
	rolledBack := c.startCounter(release)
	expectNext(rolledBack, "old")
	expectNext(rolledBack, "new")
}

func (c *cluster) startCounter(v *version) *counter {
	address := freeAddress(c.t)
	cmd := c.command(v.counter())
	cmd.Env = append(cmd.Env, "LISTEN="+address)
	return c.startService(cmd, address, address)
}

// startService starts a program of package service, and waits until it has joined.
func (c *cluster) startService(cmd *exec.Cmd, address, peerAddress string) *counter {
	cmd.Env = append(cmd.Env, "BERTH_SERVER="+c.addresses())
	p := &counter{process: start(c.t, cmd), name: strings.Replace(peerAddress, ":", "-", 1), address: address}
	eventually(c.t, "start "+cmd.Path, func() error {
		if log := p.logTail(); !strings.Contains(log, "serving") {
			return fmt.Errorf("its log has only %q", log)
		}
		return nil
	})
	return p
}

func (c *cluster) increment(entrance *counter, key string) (int, error) {
	response, err := c.http.Post("http://"+entrance.address+"/counters/"+key, "", nil)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		return 0, fmt.Errorf("%s: %s: %v", response.Status, body, err)
	}
	return strconv.Atoi(strings.TrimSpace(string(body)))
}

// Package proctest runs real processes for tests: servers, agents and any other program, all on
// loopback. It builds berth, waits for conditions, prints the logs after a failure, and leaves no
// process behind.
//
//	l := proctest.New(t)
//	servers := l.StartServers(3)
//	servers[0].Kill()
//	status := l.Run("status")
//
// Its methods fail the test instead of returning errors, so call them on the test's goroutine.
//
// It cannot move to internal/testing: the tests of the released protoactor-go adapter import it, so
// `go mod tidy` needs this path in a program that upgrades only berth.
package proctest

import (
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/child"
	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/lookupclient"
)

// Timeout limits each wait. Only a test that fails reaches it.
const Timeout = time.Minute

// Lab owns the processes of one test. At the end of the test it kills them and their descendants.
// It fails the test if a log reports a data race or has a stack dump.
type Lab struct {
	T      testing.TB
	Dir    string // the working directory of the processes, which has their logs
	Binary string // the berth to run; if it is empty, that of [Binary]

	Servers []string              // gRPC addresses; set by StartServers
	Client  *lookupclient.Client  // set by StartServers
	TLS     lookupclient.TLSFiles // of Client; set it before StartServers

	mark string // an entry in the environment of all its processes

	mu       sync.Mutex // parallel subtests may share a lab
	children []*child.Process
	ports    []*freeport.Ports
}

// New returns a lab without processes.
func New(t testing.TB) *Lab {
	l := &Lab{T: t, Dir: t.TempDir(), mark: "PROCTEST_LAB=" + rand.Text()}
	t.Cleanup(l.checkLogs)
	t.Cleanup(l.stop)
	return l
}

// stop kills the children by their IDs, because some overwrite their environment, as Redis does.
// The mark finds the descendants.
func (l *Lab) stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.Await("the end of all processes", func() error {
		pids := l.Running()
		for _, pid := range pids {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited
		}
		for _, c := range l.children {
			if !c.Exited() {
				_ = c.Signal(os.Kill)
				pids = append(pids, c.PID())
			}
		}
		if len(pids) > 0 {
			return fmt.Errorf("still running: %v", pids)
		}
		return nil
	})
	for _, p := range l.ports {
		p.Close()
	}
}

func (l *Lab) checkLogs() {
	logs, _ := filepath.Glob(l.Path("*.log")) // the pattern is valid
	for _, path := range logs {
		name := filepath.Base(path)
		if text := l.Read(name); strings.Contains(text, "DATA RACE") || strings.Contains(text, "\ngoroutine ") {
			l.T.Errorf("%s has a data race or a stack dump:\n%s", name, text)
		} else if l.T.Failed() {
			l.T.Logf("%s:\n%s", name, child.Tail(path, 4000))
		}
	}
}

// Running returns the IDs of the processes that still have the lab's environment.
func (l *Lab) Running() []int { return Marked(l.mark) }

// Address returns an unused loopback address, which stays reserved until all processes have exited.
func (l *Lab) Address() string {
	l.T.Helper()
	p, err := freeport.Take(1)
	l.Must(err)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ports = append(l.ports, p)
	return fmt.Sprint("127.0.0.1:", p.First)
}

// Port returns the port of an address.
func Port(address string) string { return address[strings.LastIndex(address, ":")+1:] }

// Path returns the path of a file in the lab's directory.
func (l *Lab) Path(name string) string { return filepath.Join(l.Dir, name) }

// Read returns the contents of a file in the lab's directory, or "" if it does not exist yet.
func (l *Lab) Read(name string) string {
	b, _ := os.ReadFile(l.Path(name))
	return string(b)
}

// Must ends the test if err is not nil.
func (l *Lab) Must(err error) {
	l.T.Helper()
	if err != nil {
		l.T.Fatal(err)
	}
}

// Await waits until check returns nil. After [Timeout], it ends the test with the last error.
func (l *Lab) Await(what string, check func() error) {
	l.T.Helper()
	var err error
	if !Eventually(func() bool { err = check(); return err == nil }) {
		l.T.Fatalf("waited %v for %s: %v", Timeout, what, err)
	}
}

// AwaitListener waits until an address accepts connections.
func (l *Lab) AwaitListener(network, address string) {
	l.T.Helper()
	l.Await(address, func() error {
		conn, err := net.Dial(network, address)
		if err == nil {
			_ = conn.Close()
		}
		return err
	})
}

// Await waits until done returns true. After [Timeout], it ends the test.
func Await(t testing.TB, what string, done func() bool) {
	t.Helper()
	if !Eventually(done) {
		t.Fatalf("timed out after %v: %s", Timeout, what)
	}
}

// Eventually reports whether done returns true within [Timeout].
func Eventually(done func() bool) bool {
	for begin := time.Now(); !done(); time.Sleep(min(time.Millisecond+time.Since(begin)/4, 25*time.Millisecond)) {
		if time.Since(begin) > Timeout {
			return false
		}
	}
	return true
}

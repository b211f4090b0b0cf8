//go:build linux

package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

const (
	// An application has three copies. Key k starts on copy k % appCopies.
	appCopies, appKeys = 3, 9
	// victim is the copy that fails, and one of its keys. Requests enter at another copy.
	victim = 1
	// runDir is where Go members keep their records for the reaper, in their working directory.
	runDir = "run"
	// readLeaseWait covers the time for which a new leader delays removals.
	readLeaseWait = 5 * time.Second
)

// setup is how an application runs. It is one column of the tables.
type setup struct {
	agent bool
	lease time.Duration
}

const shortLease, defaultLease, longLease = 2 * time.Second, 5 * time.Second, time.Minute

var setups = []setup{{false, defaultLease}, {true, defaultLease}, {false, longLease}, {true, longLease}}

func (s setup) String() string {
	if s.agent {
		return fmt.Sprintf("Agent, %.0f s", s.lease.Seconds())
	}
	return fmt.Sprintf("Go, %.0f s", s.lease.Seconds())
}

// withCluster calls f with a new cluster that has no members.
func (s setup) withCluster(ctx context.Context, f func(*berth) error) error {
	return inTempDir(func(dir string) error {
		b, err := startBerth(ctx, binary("berth"), dir, 0, nil, "--member-ttl", s.lease.String())
		if err != nil {
			return err
		}
		defer b.Close()
		ctxtime.Wait(ctx, readLeaseWait)
		return f(b)
	})
}

// app is an HTTP application. Each has its own kind, so that the deaths in one measurement do not
// delay the takeover in the next.
type app struct {
	*processes
	setup
	cluster *berth
	kind    string
	http    http.Client
	entry   atomic.Int32 // the copy to which the load balancer sends requests
}

var appCount atomic.Int32

// withApp calls f with a new application whose keys are running.
func (s setup) withApp(ctx context.Context, b *berth, f func(*app) error) error {
	return inTempDir(func(dir string) error {
		p, err := newProcesses(dir)
		if err != nil {
			return err
		}
		defer p.Close()
		a := &app{processes: p, setup: s, cluster: b, kind: fmt.Sprint("app", appCount.Add(1))}
		a.http.Transport = &http.Transport{MaxIdleConnsPerHost: appKeys}
		defer a.http.CloseIdleConnections()
		if err := a.startAll(ctx); err != nil {
			return err
		}
		return f(a)
	})
}

func (a *app) name(i int) string { return fmt.Sprint(a.kind, "-", i) }
func (a *app) servers() string   { return strings.Join(a.cluster.servers, ",") }

func (a *app) startAll(ctx context.Context) error {
	if !a.agent {
		if err := os.Mkdir(filepath.Join(a.dir, runDir), 0o700); err != nil {
			return err
		}
		if err := a.start("reaper", binary("berth"), "member", "reap", runDir, "--server", a.servers()); err != nil {
			return err
		}
	}
	for i := range appCopies {
		if err := a.startCopy(ctx, i); err != nil {
			return err
		}
	}
	for key := range appKeys {
		if err := a.move(ctx, key, key%appCopies); err != nil {
			return err
		}
	}
	return nil
}

// startCopy starts a copy, and waits until it has joined and routes requests.
func (a *app) startCopy(ctx context.Context, i int) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	name, listen, upstream := a.name(i), a.address(i, 0), a.address(i, 1)
	registered := listen
	if a.agent {
		registered = a.address(i, 2)
		err = a.start(name, binary("berth"), "agent", "--name", name, "--server", a.servers(), "--listen", listen,
			"--peer-listen", registered, "--upstream", upstream, "--route", a.kind+"=/keys/{key}", "--", self, "-role", "service", upstream)
	} else {
		err = a.start(name, self, "-role", "member", name, a.kind, listen, a.servers())
	}
	if err != nil {
		return err
	}
	return awaitReady(ctx, func(ctx context.Context) error {
		list, err := apiv1.NewMembersClient(a.cluster.client.Conn()).ListMembers(ctx, &apiv1.ListMembersRequest{Name: name})
		if err != nil {
			return err
		}
		if !slices.Contains(list.ConnectedAddresses, registered) {
			return fmt.Errorf("%s has not joined", name)
		}
		_, err = a.post(ctx, i, "0")
		return err
	})
}

// move puts a key on a copy.
func (a *app) move(ctx context.Context, key, to int) error {
	id := placement.Identity{Kind: a.kind, Key: strconv.Itoa(key)}
	if _, err := a.cluster.client.Resolve(ctx, id); err != nil {
		return err
	}
	_, err := a.cluster.client.Move(ctx, lookupclient.MoveRequest{Identity: id, To: placement.MemberID(a.name(to))})
	return err
}

// request sends a request for a key, and returns the process that has served it.
func (a *app) request(ctx context.Context, key int) (pid int, err error) {
	return a.post(ctx, int(a.entry.Load()), strconv.Itoa(key))
}

// post sends a request to a copy. net/http does not repeat a POST, so it hides no failure.
func (a *app) post(ctx context.Context, to int, keyAndQuery string) (pid int, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+a.address(to, 0)+"/keys/"+keyAndQuery, nil)
	if err != nil {
		return 0, err
	}
	resp, err := a.http.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err
	}
	if resp.StatusCode != http.StatusOK {
		return 0, fmt.Errorf("%s: %s", resp.Status, body)
	}
	return strconv.Atoi(string(body))
}

// awaitSuccessor waits until another process than pid serves the victim's key.
func (a *app) awaitSuccessor(ctx context.Context, pid int) error {
	for ctxtime.Wait(ctx, 5*time.Millisecond) {
		if next, err := a.request(ctx, victim); err == nil && next != pid {
			return nil
		}
	}
	return fmt.Errorf("process %d has no successor: %w", pid, ctx.Err())
}

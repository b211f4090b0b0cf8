//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/berth/berth/internal/ctxtime"
)

const (
	requestInterval = time.Second / 30
	outageLength    = 30 * time.Second
	// incidentsTimeout ends a run in which an application does not recover.
	incidentsTimeout = 10 * time.Minute
)

// incident is one row of the table.
type incident struct {
	name string
	lane int // the incidents of a lane share a cluster, and the lanes run concurrently
	run  func(*app, context.Context) error
}

// lanes returns the number of clusters for s. Only the wait for a long lease is worth a second one.
func (s setup) lanes() int {
	if s.lease == longLease {
		return 2
	}
	return 1
}

var incidents = []incident{
	{"A deployment of all instances", 0, (*app).deploy},
	{"A lost machine", 1, (*app).loseMachine},
	{"A dead leader", 0, (*app).killLeader},
	{"A move just after a follower's death", 0, (*app).moveWithoutFollower},
	{"30 s without a majority", 0, (*app).loseMajority},
}

// measureIncidents prints what an application's callers notice of each incident, and of crashes.
func measureIncidents(ctx context.Context, rounds int) error {
	if rounds < 1 {
		return fmt.Errorf("invalid -rounds %d: must be at least 1", rounds)
	}
	ctx, cancel := context.WithTimeout(ctx, incidentsTimeout)
	defer cancel()
	var rows []tableRow
	for _, x := range incidents {
		rows = append(rows, newTableRow(x.name))
	}
	etcdRow := newTableRow("A crashed owner of an etcd lease")
	all, running := errgroup.WithContext(ctx)
	for column, s := range setups {
		for lane := range s.lanes() {
			all.Go(func() error {
				return s.withCluster(running, func(b *berth) error { return measureLane(running, b, lane, column, rows) })
			})
		}
		if !s.agent {
			all.Go(func() error {
				took, err := measureEtcdCrash(running, s.lease)
				etcdRow.cells[column] = formatWait(took)
				return err
			})
		}
		ctxtime.Wait(running, 5*time.Second) // so that the columns do not start their processes together
	}
	if err := all.Wait(); err != nil {
		return err
	}
	printSetupTable("Failed requests; longest wait", append(rows, etcdRow))
	return measureCrashes(ctx, rounds)
}

// measureLane fills one column for the incidents of a lane.
func measureLane(ctx context.Context, b *berth, lane, column int, rows []tableRow) error {
	for i, x := range incidents {
		if x.lane%setups[column].lanes() != lane {
			continue
		}
		err := setups[column].withApp(ctx, b, func(a *app) error {
			requests, err := a.underLoad(ctx, x)
			failed, longest := summarize(requests)
			rows[i].cells[column] = fmt.Sprintf("%d; %s", failed, formatWait(longest))
			if n := slices.IndexFunc(requests, func(r *sentRequest) bool { return r.err != nil }); n >= 0 {
				fmt.Fprintf(os.Stderr, "%s (%v): first failure: %q\n", x.name, a.setup, requests[n].err)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("%s (%v): %w", x.name, setups[column], err)
		}
	}
	return nil
}

// sentRequest is the outcome of one request.
type sentRequest struct {
	key        int
	begin, end time.Time
	err        error
}

// underLoad sends requests at a steady rate, from before an incident until all keys are served again.
func (a *app) underLoad(ctx context.Context, x incident) (requests []*sentRequest, err error) {
	done := make(chan error, 1)
	go func() {
		ctxtime.Wait(ctx, time.Second)
		err := x.run(a, ctx)
		for key := 0; key < appKeys && err == nil; key++ {
			err = awaitReady(ctx, func(ctx context.Context) error {
				_, err := a.request(ctx, key)
				return err
			})
		}
		ctxtime.Wait(ctx, time.Second)
		done <- err
	}()
	var inFlight sync.WaitGroup
	defer inFlight.Wait()
	for tick := time.Tick(requestInterval); ; {
		select {
		case err := <-done:
			return requests, err
		case <-tick:
		}
		r := &sentRequest{key: len(requests) % appKeys, begin: time.Now()}
		requests = append(requests, r)
		inFlight.Go(func() {
			_, r.err = a.request(ctx, r.key)
			r.end = time.Now()
		})
	}
}

// summarize takes requests in the order in which they began. The wait of one that failed lasts until
// a later request for its key has succeeded.
func summarize(requests []*sentRequest) (failed int, longest time.Duration) {
	var served [appKeys]time.Time
	for _, r := range slices.Backward(requests) {
		longest = max(longest, r.end.Sub(r.begin))
		switch next := &served[r.key]; {
		case r.err != nil:
			failed++
			longest = max(longest, next.Sub(r.begin))
		case next.IsZero() || r.end.Before(*next):
			*next = r.end
		}
	}
	return failed, longest
}

// deploy restarts one copy after the other, once the load balancer has left it.
func (a *app) deploy(ctx context.Context) error {
	for i := range appCopies {
		a.entry.Store(int32((i + 1) % appCopies))
		ctxtime.Wait(ctx, 300*time.Millisecond)
		old := a.running[a.name(i)]
		if err := old.Signal(syscall.SIGTERM); err != nil {
			return err
		}
		select {
		case <-old.Done():
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := a.startCopy(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// loseMachine freezes a copy, which then closes no connection and gives no proof of its death.
func (a *app) loseMachine(ctx context.Context) error {
	pid, err := a.request(ctx, victim)
	if err != nil {
		return err
	}
	service, err := os.FindProcess(pid)
	if err != nil {
		return err
	}
	defer func() { _ = service.Kill() }()
	if err := errors.Join(a.pause(a.name(victim)), service.Signal(syscall.SIGSTOP)); err != nil {
		return err
	}
	return a.awaitSuccessor(ctx, pid)
}

func (a *app) killLeader(ctx context.Context) error {
	return a.cluster.without(ctx, []int{0}, func() error {
		ctxtime.Wait(ctx, 2*time.Second)
		return nil
	})
}

func (a *app) moveWithoutFollower(ctx context.Context) error {
	return a.cluster.without(ctx, []int{1}, func() error { return a.move(ctx, victim, victim+1) })
}

func (a *app) loseMajority(ctx context.Context) error {
	return a.cluster.without(ctx, []int{1, 0}, func() error {
		ctxtime.Wait(ctx, outageLength)
		return nil
	})
}

// without kills servers, calls f, and restarts them. The servers count from the leader, which is 0.
func (b *berth) without(ctx context.Context, servers []int, f func() error) error {
	name, err := b.Leader(ctx)
	if err != nil {
		return err
	}
	leader := slices.Index(serverNames, name)
	for _, i := range servers {
		err = errors.Join(err, b.kill(serverNames[(leader+i)%len(serverNames)]))
	}
	err = errors.Join(err, f())
	for _, i := range servers {
		err = errors.Join(err, b.startServer((leader+i)%len(serverNames)))
	}
	ctxtime.Wait(ctx, readLeaseWait)
	return err
}

// tableRow has a cell for each setup.
type tableRow struct {
	name  string
	cells []string
}

func newTableRow(name string) tableRow {
	return tableRow{name, slices.Repeat([]string{"-"}, len(setups))}
}

func printSetupTable(title string, rows []tableRow) {
	fmt.Print("| ", title, " |")
	for _, s := range setups {
		fmt.Printf(" %v |", s)
	}
	fmt.Println("\n|---|" + strings.Repeat("--:|", len(setups)))
	for _, r := range rows {
		fmt.Println("|", r.name, "|", strings.Join(r.cells, " | "), "|")
	}
	fmt.Println()
}

func formatWait(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprintf("%d ms", d.Milliseconds())
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}

//go:build system && linux

package balancers

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
)

// The rule assumes that all processes get CPU time. If a lease ends while the machine is too slow, the
// test starts over, at most twice.
func TestLoadBalancers(t *testing.T) {
	const attempts = 3
	for n, again := 1, true; again; n++ {
		again = false
		t.Run(fmt.Sprint("attempt=", n), func(t *testing.T) {
			slow, err := runFaults(t)
			if err == nil {
				return
			}
			if !slow || n == attempts {
				t.Fatalf("%v\nthe machine was too slow: %t", err, slow)
			}
			t.Logf("starting over, because the machine was too slow %v", err)
			again = true
		})
	}
}

// runFaults returns an error if a lease or a lock was lost, and whether the machine was too slow then.
// Both load balancers are in front of one cluster. Each has as many callers as there are servers, so
// that each fault is likely to hit the connection of one.
func runFaults(t *testing.T) (slow bool, err error) {
	l := proctest.New(t)
	servers := startCluster(l)
	var callers []*caller
	for name, address := range map[string]string{"haproxy": startHAProxy(l, servers), "nginx": startNginx(l, servers)} {
		for i := range servers {
			callers = append(callers, startCaller(l, fmt.Sprint(name, i+1), address))
		}
	}
	lag := startLagMeter(t)

	leader := l.Leader(servers)
	leader.Signal(syscall.SIGSTOP)
	proctest.Await(t, "the leader's stop", func() bool { return proctest.Stopped(leader.PID()) })
	err = checkCallers(l, callers, "while the leader is frozen", lookupclient.SessionTTLDefault)
	if slow = lag.wasSlow(); err != nil {
		return slow, err
	}
	leader.Signal(syscall.SIGCONT)
	awaitReady(l, servers)

	for _, s := range servers {
		s.Signal(syscall.SIGTERM)
		s.Restart()
		awaitReady(l, servers)
		if err := checkCallers(l, callers, "after the restart of "+s.Name, 0); err != nil {
			return lag.wasSlow(), err
		}
	}
	err = checkCallers(l, callers, "after the rolling restart", lookupclient.SessionTTLDefault)
	return lag.wasSlow(), err
}

// checkCallers waits until a call of each caller has succeeded, and for at least d, so that a lease
// which is no longer renewed expires. It returns an error if a lease or a lock was lost.
func checkCallers(l *proctest.Lab, callers []*caller, when string, d time.Duration) error {
	l.T.Helper()
	until := time.Now().Add(d)
	for _, c := range callers {
		l.Await("a call of "+c.name+" "+when, func() error { return c.call(l.T.Context(), when) })
	}
	time.Sleep(time.Until(until))
	var errs []error
	for _, c := range callers {
		errs = append(errs, c.checkLeases())
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%s: %w", when, err)
	}
	return nil
}

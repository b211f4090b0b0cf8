//go:build linux

package agent

import (
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/internal/keywork/jobrow"
)

func (l *lab) wantMetrics(agent string, lines ...string) {
	l.Helper()
	_, metrics := l.request("GET", "http://"+agent+":8082/metrics")
	for _, line := range lines {
		if !strings.Contains(metrics, line) {
			l.Errorf("the metrics lack %q", line)
		}
	}
}

func TestJobs_PolicyOfHello(t *testing.T) {
	runLab(t, func(l *lab) {
		d := l.newJobsDatabase()
		d.job = l.jobTakes("a1", time.Hour)
		a, hello := d.newAgent("a1").start(), jobsState
		hello.Policies = map[string]link.Policy{"work": {TimeoutMs: 5000, MaxRunning: 1}}
		s := a.openState("a1", hello, d.handle)
		s.want("", link.OpServe, forRequest)
		d.add(s, a.activate(&d.epochs, "1"), work, 0)
		d.add(s, a.activate(&d.epochs, "2"), work, 0)
		time.Sleep(4 * time.Second)
		l.wantCount("a1 run", 1)
		l.wantMetrics("a1", `berth_agent_job_waiting{kind="doc",name="work"} 1`, `berth_agent_job_oldest_seconds{kind="doc",name="work"} 4`)
		time.Sleep(2 * time.Second)
		l.wantCount("a1 run", 2)
		d.wantError("1", "timeout of 5s")
		l.wantMetrics("a1", `berth_agent_job_duration_seconds_sum{kind="doc",name="work"} 5`+"\n")
	})
}

func TestJobs_HungJobIsRestartedUnlessItOptsOut(t *testing.T) {
	for policy, wantRuns := range map[link.Policy]int{{}: 2, {HasNoTimeout: true}: 1} {
		runLab(t, func(l *lab) {
			d := l.newJobsDatabase()
			d.job = l.jobTakes("a1", time.Hour)
			a, hello := d.newAgent("a1").start(), jobsState
			hello.Policies = map[string]link.Policy{"work": policy}
			s := a.openState("a1", hello, d.handle)
			s.want("", link.OpServe, forRequest)
			d.add(s, a.activate(&d.epochs, "1"), work, 0)
			time.Sleep(11 * time.Minute)
			l.wantCount("a1 run", wantRuns)
		})
	}
}

func TestJobs_RunHasTraceAndReplyHasDelay(t *testing.T) {
	const traceParent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	runLab(t, func(l *lab) {
		d := l.newJobsDatabase()
		d.job = func(_ *fakeState, call link.Frame) link.Frame {
			if call.TraceParent != traceParent {
				t.Errorf("got the traceparent %q, want %q", call.TraceParent, traceParent)
			}
			return link.Frame{Error: "status 429", IsHandlerError: true, RetryAfterMs: new(int64(20_000))}
		}
		a := d.newAgent("a1").start()
		d.add(d.open(a), a.activate(&d.epochs, "1"), jobrow.Entry{Name: "work", TraceParent: traceParent}, 0)
		time.Sleep(19 * time.Second)
		l.wantCount("a1 run", 1)
		time.Sleep(2 * time.Second)
		l.wantCount("a1 run", 2)
	})
}

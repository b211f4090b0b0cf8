//go:build linux

package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/peertls"
	"github.com/berth/berth/placement"
)

func (a *labAgent) wantKeys(when string, want int) {
	a.lab.Helper()
	if got := a.keys.Counts().Total(); got != want {
		a.lab.Errorf("%s: got %d keys, want %d", when, got, want)
	}
}

func (d *jobsDatabase) wantError(key, text string) {
	d.lab.Helper()
	if got := d.entries(key); len(got) != 1 || !strings.Contains(got[0].Error, text) {
		d.lab.Errorf("got the entries %+v, want one with the error %q", got, text)
	}
}

// Only a running job keeps its key. The alarm brings the key back for a later one.
func TestJobs_KeyIsIdleBetweenJobs(t *testing.T) {
	runLab(t, func(l *lab) {
		d := l.newJobsDatabase()
		d.job = l.jobTakes("a1", 20*time.Second)
		a := d.newAgent("a1")
		a.config.IdleTimeout = 2 * time.Second
		s, key := d.open(a.start()), a.activate(&d.epochs, "1")
		d.add(s, key, work, 0)
		d.add(s, key, work, time.Minute)
		d.add(s, key, messageTo("doc/2"), 0)
		time.Sleep(19 * time.Second)
		a.wantKeys("during the job, and after the message", 1)
		time.Sleep(20 * time.Second)
		a.wantKeys("between the jobs", 0)
		time.Sleep(45 * time.Second)
		l.wantCount("a1 run", 2)
		l.wantCount("a1 result", 2)
		l.wantCount("a1 message 2 from doc/1", 1)
	})
}

func TestJobs_AlarmIsForEarlierOfDeadlineAndJobs(t *testing.T) {
	runLab(t, func(l *lab) {
		for _, test := range []struct{ at, jobsAt, want int64 }{
			{millisIn(time.Second), millisIn(0), millisIn(time.Second)},
			{millisIn(time.Hour), millisIn(0), millisIn(5 * time.Second)},
			{0, millisIn(time.Hour), millisIn(time.Hour)},
		} {
			if got := alarmTimeOf(link.Frame{At: test.at, JobsAt: test.jobsAt}).UnixMilli(); got != test.want {
				t.Errorf("%+v: got %d", test, got)
			}
		}
		// A key has only one alarm.
		d := l.newJobsDatabase()
		a := d.newAgent("a1").start()
		d.open(a)
		timers := link.Hello{Kind: "doc", Table: "timers", HasDeadline: true}
		a.openState("timers", timers, noDeadline).want(secondProcess, link.OpServe, link.Frame{TableID: "9"})
	})
}

func TestJobs_StopServesKeysWhileJobsFinish(t *testing.T) {
	for name, test := range map[string]struct {
		job, leaveTimeout time.Duration
		finisher          string
	}{
		"short job":       {9 * time.Second, 0, "a1"},
		"long job":        {time.Hour, 0, "a2"},
		"--leave-timeout": {30 * time.Second, time.Minute, "a1"},
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, func(l *lab) {
				d := l.newJobsDatabase()
				d.job = l.jobTakes("a1", test.job)
				a1 := d.newAgent("a1")
				a1.config.LeaveTimeout, a1.config.LeaveTimeoutIsSet = max(test.leaveTimeout, 30*time.Second), true
				a1.exitTime = 100 * time.Millisecond
				s, busy, other := d.open(a1.start()), a1.activate(&d.epochs, "busy"), a1.activate(&d.epochs, "other")
				a2 := d.newAgent("a2").start()
				d.open(a2)
				d.add(s, busy, work, 0)
				go func() {
					if s.call(link.OpOutlast, busy).Error == "" {
						l.record("watch ended")
					}
				}()
				time.Sleep(10 * time.Millisecond)
				a1.shutDown()
				time.Sleep(3 * time.Second)

				d.add(s, other, work, 0)
				time.Sleep(2 * time.Second)
				l.wantCount("a1 run other", 0)
				l.wantCount("a2 result other", 1)
				if got := a2.activate(&d.epochs, "busy"); got.Epoch != busy.Epoch {
					t.Errorf("got the epoch %d during the job, want %d", got.Epoch, busy.Epoch)
				}
				l.wantCount("watch ended", 0)

				begin := time.Now()
				l.awaitEvent("a1 SIGTERM")
				if took, limit := time.Since(begin), max(test.leaveTimeout/2, 10*time.Second)-5*time.Second; took > limit+time.Second/2 {
					t.Errorf("the stop has taken another %v, want at most %v", took, limit)
				}
				a1.stop()
				l.awaitEvent(test.finisher + " result busy")
				l.wantCount("watch ended", 1)
			})
		})
	}
}

// The job may have killed its worker.
func TestJobs_ClosedLinkBacksOff(t *testing.T) {
	runLab(t, func(l *lab) {
		d := l.newJobsDatabase()
		a := d.newAgent("a1").start()
		d.job = func(s *fakeState, _ link.Frame) link.Frame {
			a.openState("a1", jobsState, d.handle) // the next worker
			_ = s.conn.Close()
			return link.Frame{Error: "killed"}
		}
		d.add(d.open(a), a.activate(&d.epochs, "1"), work, 0)
		time.Sleep(95 * time.Second)
		l.wantCount("a1 run", 8) // the first crash does not count
		d.wantError("1", "has crashed again")
	})
}

func TestJobs_ReportsFailures(t *testing.T) {
	runLab(t, func(l *lab) {
		d := l.newJobsDatabase()
		d.job = func(*fakeState, link.Frame) link.Frame { return link.Frame{Error: "no credit", IsHandlerError: true} }
		a := d.newAgent("a1").start()
		s, key := d.open(a), a.activate(&d.epochs, "1")
		d.add(s, key, jobrow.Entry{Name: "work", Tries: 9, FailedAt: millisIn(-8 * time.Minute)}, 0)
		d.add(s, key, work, 0)
		d.add(s, key, jobrow.Entry{Name: "future"}, 0)
		time.Sleep(2 * time.Second)
		l.wantCount("a1 run", 3)
		_, metrics := l.request("GET", "http://a1:8082/metrics")
		time.Sleep(15 * time.Second)
		a.stop()
		for _, want := range []string{
			`berth_agent_job_attempts_total{kind="doc",name="work",result="failed"} 2`,
			`berth_agent_job_attempts_total{kind="doc",name="work",result="stuck"} 1`,
			`berth_agent_job_attempts_total{kind="doc",name="future",result="waiting"}`,
			`fix its error, or cancel it" agent=a1 kind=doc identity=doc/1 job=work attempt=10 next=2000-01-01T00:0`,
		} {
			if !strings.Contains(metrics+a.log.String(), want) {
				t.Errorf("neither the metrics nor the log have %s", want)
			}
		}
		if got := strings.Count(a.log.String(), "waits for a release"); got != 2 {
			t.Errorf("got %d lines for the unknown name, want 2", got)
		}
	})
}

func TestJobs_MetricHasBoundedLabels(t *testing.T) {
	m := newReporter(slog.New(slog.DiscardHandler)).jobs
	for i := range 1000 {
		m.count(keywork.Attempt{Identity: placement.Identity{Kind: "doc"}, Name: strconv.Itoa(i), Result: "done"})
	}
	series := make(chan prometheus.Metric, 1000)
	m.attempts.Collect(series)
	if got, want := len(series), 256+1; got != want {
		t.Errorf("got %d series, want %d: one for each of the first names, and one for all others", got, want)
	}
}

// A message needs no request first, and a job in the wrong process does not hold up the first request.
func TestJobs_BorrowerYields(t *testing.T) {
	runLab(t, func(l *lab) {
		d := l.newJobsDatabase()
		d.job = l.jobTakes("script", time.Hour)
		a := d.newAgent("a1").start()
		worker, script := a.openState("worker", jobsState, d.handle), a.openState("script", jobsState, d.handle)
		script.want("", link.OpServe, link.Frame{TableID: jobsState.TableID})
		key := a.activate(&d.epochs, "1")
		d.add(script, key, work, 0)
		d.add(script, key, messageTo("doc/2"), 0)
		l.awaitEvent("script message 2 from doc/1")
		worker.want("", link.OpServe, forRequest)
		l.awaitEvent("worker result 1")
		l.wantOrder("script run 1", "script stop ", "script closed", "worker run 1")
	})
}

// Neither jobs nor deadlines that hang take the threads of other calls.
func TestJobs_ThreadsAreNotShared(t *testing.T) {
	runLab(t, func(l *lab) {
		d := l.newJobsDatabase()
		d.job = l.jobTakes("a1", time.Hour)
		a := d.newAgent("a1").start()
		threaded := jobsState
		threaded.HasThreads = true
		s := a.openState("a1", threaded, func(s *fakeState, call link.Frame) link.Frame {
			if call.Op == link.OpDeadline {
				return d.job(s, call)
			}
			return d.handle(s, call)
		})
		for i := range 20 {
			d.add(s, a.activate(&d.epochs, strconv.Itoa(i)), work, 0)
		}
		time.Sleep(10 * time.Second)
		l.wantCount("a1 run", 20)
		l.wantCount("a1 deadline", 16)
		d.add(s, a.activate(&d.epochs, "sender"), messageTo("doc/receiver"), 0)
		time.Sleep(5 * time.Second)
		l.wantCount("a1 message", 1)
		l.wantCount("a1 amend sender", 2)
	})
}

// A visit releases its key, unless a job is due.
func TestJobs_Sweep(t *testing.T) {
	runLab(t, func(l *lab) {
		d := l.newJobsDatabase()
		d.job = l.jobTakes("a1", 2*time.Second)
		d.headers["due"] = *new(jobrow.Header).With(jobrow.Entry{Token: "1-a", Name: "work", At: millisIn(0)})
		d.headers["later"] = *new(jobrow.Header).With(jobrow.Entry{Token: "1-b", Name: "work", At: millisIn(time.Minute)})
		a := d.newAgent("a1").start()
		d.open(a).want("", link.OpSweep, link.Frame{TableID: jobsState.TableID, Keys: []string{"due", "later"}})
		time.Sleep(time.Second)
		a.wantKeys("after the sweep", 1)
		l.awaitEvent("a1 result later")
		l.wantCount("a1 run due", 1)
	})
}

// An old row can have a backoff of up to an hour for a message.
func TestMessages_SweepEndsLongBackoff(t *testing.T) {
	runLab(t, func(l *lab) {
		d := l.newJobsDatabase()
		failed := jobrow.Entry{Token: "1-a", Name: "note", To: "doc/2", At: millisIn(time.Hour), Stamp: 1, Tries: 13, Error: "a bug"}
		d.headers["1"] = *new(jobrow.Header).With(failed)
		d.open(d.newAgent("a1").start()).want("", link.OpSweep, link.Frame{TableID: jobsState.TableID, Keys: []string{"1"}})
		time.Sleep(10 * time.Second)
		l.wantCount("a1 message 2 from doc/1", 1)
		if left := d.entries("1"); len(left) > 0 {
			t.Errorf("got the entries %+v, want none", left)
		}
	})
}

func TestMessages_BlockedReceiverLeavesThreads(t *testing.T) {
	runLab(t, func(l *lab) {
		d := l.newJobsDatabase()
		a := d.newAgent("a1").start()
		threaded := jobsState
		threaded.HasThreads = true
		s := a.openState("a1", threaded, func(s *fakeState, call link.Frame) link.Frame {
			if call.Op == link.OpReceive && call.Key == "blocked" {
				return l.jobTakes("a1", time.Hour)(s, call)
			}
			return d.handle(s, call)
		})
		for i := range 20 {
			d.add(s, a.activate(&d.epochs, strconv.Itoa(i)), messageTo("doc/blocked"), 0)
		}
		time.Sleep(time.Second)
		d.add(s, a.activate(&d.epochs, "other"), messageTo("doc/healthy"), 0)
		time.Sleep(time.Second)
		l.wantCount("a1 message healthy", 1)
	})
}

func TestMessages_WaitForReceiversRelease(t *testing.T) {
	runLab(t, func(l *lab) {
		d := l.newJobsDatabase()
		a1, a2 := d.newAgent("a1").start(), d.newAgent("a2")
		a2.config.Routes = []string{"wallet=/wallets/{key}"}
		wallets := link.Hello{Kind: "wallet", Table: "wallets"}
		a2.start().openState("old", wallets, d.handle)
		d.add(d.open(a1), a1.activate(&d.epochs, "1"), messageTo("wallet/x/y?z"), 0)
		time.Sleep(time.Minute)
		d.wantError("1", errNoJobs.Error())

		wallets.HasJobs = true
		a2.openState("new", wallets, d.handle)
		time.Sleep(4 * time.Second) // as after an outage
		l.wantCount("new message x/y?z from doc/1", 1)
		l.await("the sender's row to be empty", func() bool { return len(d.entries("1")) == 0 })
		l.wantCount("old receive", 0)
	})
}

// The team of the receiver must deploy the handler, and may not see the sender's log.
func TestMessages_ReceiverLogsMissingName(t *testing.T) {
	runLab(t, func(l *lab) {
		d := l.newJobsDatabase()
		a1, a2 := d.newAgent("a1").start(), d.newAgent("a2")
		a2.config.Routes = []string{"wallet=/wallets/{key}"}
		a2.start().openState("a2", link.Hello{Kind: "wallet", Table: "wallets", HasJobs: true}, func(*fakeState, link.Frame) link.Frame {
			return link.Frame{Ack: &jobrow.Ack{Failure: "has no debit"}}
		})
		d.add(d.open(a1), a1.activate(&d.epochs, "1"), messageTo("wallet/x"), 0)
		time.Sleep(9 * time.Second)
		a2.stop()
		if got := strings.Count(a2.log.String(), `identity=wallet/x from=doc/1 error="has no debit"`); got != 1 {
			t.Errorf("got %d lines about the message, want 1:\n%s", got, a2.log.String())
		}
	})
}

func TestMessages_ClientsCannotSend(t *testing.T) {
	runLab(t, func(l *lab) {
		d := l.newJobsDatabase()
		a, gateway := d.newAgent("a1"), l.newAgent("gateway")
		a.config.Pass, a.config.Routes = []string{"/"}, []string{"doc=/docs/{key}", "doc=/berth/{key}"}
		a.serve = func(http.ResponseWriter, *http.Request) { l.record("service") }
		d.open(a.start())
		gateway.config.Command, gateway.config.Upstream, gateway.config.Hooks = nil, "", ""
		gateway.config.Routes = a.config.Routes
		gateway.start()

		for _, address := range []string{a.config.Listen, a.config.PeerListen, gateway.config.Listen} {
			for _, header := range [][]string{nil, {headerRoute, "1"}, {headerRoute, "1", "Berth-Secret", "guess"}} {
				status, _ := l.request("BERTH-MESSAGE", "http://"+address+"/berth/message?from=doc/1&to=doc/2", header...)
				if status != http.StatusNotFound {
					t.Errorf("%s with %q: got the status %d, want 404", address, header, status)
				}
			}
		}
		l.wantCount("service", 0)
		a.wantKeys("after the requests", 0)
	})
}

func TestMessages_AgentJoinsWithoutRoomForLabel(t *testing.T) {
	runLab(t, func(l *lab) {
		d := l.newJobsDatabase()
		a := d.newAgent("a1")
		a.config.Member.Labels = map[string]string{}
		for i := range placement.MemberLabelsMax {
			a.config.Member.Labels[fmt.Sprint("label", i)] = "x"
		}
		d.add(d.open(a.start()), a.activate(&d.epochs, "1"), messageTo("doc/2"), 0)
		time.Sleep(time.Second)
		d.wantError("1", "set at most 31")
	})
}

// Only an admitted delivery reaches the router, which rejects its header.
func TestMessages_NeedCertificateForBothKindsAndPortForPeers(t *testing.T) {
	ca, _, err := mtls.OpenAuthority(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	trustFor := func(name string, kinds ...string) *peertls.Trust {
		files, issueErr := ca.IssueProfile(name, time.Hour, mtls.Profile{Role: role.Member, Kinds: kinds})
		trust, err := (&Config{TLS: files}).OpenTrust(nil)
		if err := errors.Join(issueErr, err); err != nil {
			t.Fatal(err)
		}
		return trust
	}
	receiver := trustFor("receiver")
	for name, test := range map[string]struct {
		kinds              []string
		forPeers, isRouted bool
		want               string
	}{
		"both":     {[]string{"chat", "wallet"}, true, true, "invalid route"},
		"sender":   {[]string{"chat"}, true, true, `status 403: berth: the certificate is limited to other kinds than "wallet"`},
		"receiver": {[]string{"wallet"}, true, true, `status 403: berth: the certificate is limited to other kinds than "chat"`},
		"clients":  {nil, false, true, "status 404"},
		"unrouted": {nil, true, false, "status 404"},
	} {
		f, transport := &frontend{trust: receiver}, trustFor(name, test.kinds...).Transport()
		server := httptest.NewUnstartedServer(f.handler(test.forPeers))
		server.Listener = receiver.Listener(server.Listener)
		f.post = keywork.NewPost(func(_ placement.Identity, req *http.Request) (*http.Response, error) {
			req.URL.Scheme, req.URL.Host = "https", server.Listener.Addr().String()
			if test.isRouted {
				req.Header.Set(headerRoute, "1")
			}
			return transport.RoundTrip(req)
		}, func(context.Context) ([]string, error) { return nil, nil })
		f.attach(nil, nil)
		server.Start()
		_, err := f.post.Deliver(t.Context(), jobrow.Delivery{From: "chat/1", To: "wallet/1"})
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, want %q", name, err, test.want)
		}
		transport.CloseIdleConnections()
		server.Close()
	}
}

//go:build linux

package agent

import (
	"net/http"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/cmd/internal/agent/keys"
	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient/lookuptest"
)

// This file checks how jobs and messages meet the member: in the stops of a key, and at the limits on alarms and
// capacity.

func TestJobStops_MoveServesKeyWhileItsJobFinishes(t *testing.T) {
	for name, test := range map[string]struct {
		job, leaveTimeout, wantMove time.Duration
		finisher                    string
	}{
		"short job":       {9 * time.Second, 30 * time.Second, 9 * time.Second, "a1"},
		"long job":        {time.Hour, 30 * time.Second, 9500 * time.Millisecond, "a2"},
		"--leave-timeout": {30 * time.Second, time.Minute, 30 * time.Second, "a1"},
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, func(l *lab) {
				d := l.newJobsDatabase()
				d.job = l.jobTakes("a1", test.job)
				a1 := d.newAgent("a1")
				a1.config.LeaveTimeout, a1.config.LeaveTimeoutIsSet = test.leaveTimeout, true
				s, key := d.open(a1.start()), a1.activate(&d.epochs, "1")
				a2 := d.newAgent("a2").start()
				d.open(a2)
				d.add(s, key, work, 0)
				time.Sleep(10 * time.Millisecond)

				var moving sync.WaitGroup
				defer moving.Wait()
				began := time.Now()
				moving.Go(func() { l.move("1", a2) })
				time.Sleep(3 * time.Second)
				if got := a2.activate(&d.epochs, "1"); got.Epoch != key.Epoch {
					t.Fatalf("got the epoch %d during the job, want %d", got.Epoch, key.Epoch)
				}
				d.add(s, key, work, 0) // it must wait for the next owner
				moving.Wait()
				if took := time.Since(began); (took - test.wantMove).Abs() > time.Second/2 {
					t.Errorf("the move took %v, want %v", took, test.wantMove)
				}
				l.await("both jobs", func() bool { return len(d.entries("1")) == 0 })
				l.wantCount("a1 run", 1)
				l.awaitEvent(test.finisher + " result 1")
			})
		})
	}
}

func TestJobStops_ReleaseLetsJobFinish(t *testing.T) {
	runLab(t, func(l *lab) {
		d := l.newJobsDatabase()
		d.job = l.jobTakes("a1", 5*time.Second)
		a := d.newAgent("a1")
		serve := a.serve
		a.serve = func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set(keys.HeaderRelease, strconv.FormatBool(req.Method == http.MethodDelete))
			serve(w, req)
		}
		s, key := d.open(a.start()), a.activate(&d.epochs, "1")
		d.add(s, key, work, 0)
		time.Sleep(time.Second)
		a.want(http.StatusOK, "DELETE", "/docs/1")
		if a.activate(&d.epochs, "1").Epoch == key.Epoch {
			t.Error("the released key has served another request")
		}
		l.wantCount("a1 stop", 0)
		l.wantCount("a1 result 1", 1)
	})
}

// A request that may create a key delays the cordon. A key that moved before the cordon could come back.
func TestJobStops_KeyMovesOnlyBehindCordon(t *testing.T) {
	runLab(t, func(l *lab) {
		d := l.newJobsDatabase()
		d.job = l.jobTakes("a1", 8*time.Second)
		a1 := d.newAgent("a1")
		a1.config.Create = []string{"doc=POST /docs Id:{key}"}
		serve := a1.serve
		a1.serve = func(w http.ResponseWriter, req *http.Request) {
			if req.Method == http.MethodPost {
				time.Sleep(3 * time.Second)
				w.Header().Set("Id", "created")
			}
			serve(w, req)
		}
		s, busy, other := d.open(a1.start()), a1.activate(&d.epochs, "busy"), a1.activate(&d.epochs, "other")
		d.add(s, busy, work, 0)
		var creating sync.WaitGroup
		creating.Go(func() { a1.want(http.StatusOK, "POST", "/docs") })
		time.Sleep(10 * time.Millisecond)
		a2 := d.newAgent("a2")
		a2.config.Create = a1.config.Create
		d.open(a2.start())

		a1.shutDown()
		time.Sleep(10 * time.Millisecond)
		d.add(s, other, work, 0)
		time.Sleep(time.Second)
		if got := a1.activate(&d.epochs, "other"); got.Epoch != other.Epoch {
			t.Errorf("got the epoch %d before the cordon, want %d", got.Epoch, other.Epoch)
		}
		creating.Wait()
		time.Sleep(2 * time.Second)
		l.wantCount("a2 result other", 1)
		a1.stop()
		l.wantCount("a1 run other", 0)
		l.wantCount("a1 result busy", 1)
	})
}

// The senders have all alarms, and the receiver's reply needs one more.
func TestJobLimits_ReplyGetsAlarm(t *testing.T) {
	config := lookuptest.Config{Servers: 1}
	private.Of(&config).SetAlarmsMax(1)
	runLabWith(t, config, func(l *lab) {
		d := l.newJobsDatabase()
		a := d.newAgent("a1").start()
		s := a.openState("a1", jobsState, func(s *fakeState, call link.Frame) link.Frame {
			if call.Op == link.OpReceive {
				if reply := s.call(link.OpAlarm, link.Frame{Key: call.Key, Epoch: call.Epoch, JobsAt: millisIn(0)}); reply.Error != "" {
					return link.Frame{Error: reply.Error}
				}
			}
			return d.handle(s, call)
		})
		s.want("", link.OpServe, forRequest)
		d.add(s, a.activate(&d.epochs, "sender"), messageTo("doc/receiver"), 0)
		l.awaitEvent("a1 message receiver from doc/sender")

		request := a.activate(&d.epochs, "new")
		request.JobsAt = millisIn(0)
		s.want("--max-alarms", link.OpAlarm, request)
	})
}

func TestJobLimits_SendersMakeRoomForReceivers(t *testing.T) {
	runLab(t, func(l *lab) {
		const capacity = 10
		d := l.newJobsDatabase()
		a := d.newAgent("a1")
		a.config.Member.Capacity, a.config.IdleTimeout = capacity, 15*time.Second
		s := d.open(a.start())
		var senders []link.Frame
		for i := range capacity {
			senders = append(senders, a.activate(&d.epochs, strconv.Itoa(i)))
		}
		for _, sender := range senders {
			d.add(s, sender, jobrow.Entry{Name: "note", To: "doc/receiver"}, 0)
		}
		time.Sleep(2 * time.Minute)
		l.wantCount("a1 message receiver", capacity)
		a.want(http.StatusOK, "PUT", "/docs/new")
	})
}

//go:build linux

package database

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

// This file checks how jobs and messages meet the member: in the stops of a key, and at the limits on alarms,
// capacity and labels.

// withNotary runs test with a new key, on its own cluster and SQLite database, in virtual time. An alarmsMax of
// zero selects the default.
func withNotary(t *testing.T, alarmsMax int, test func(t *testing.T, k *noteKey)) {
	synctest.Test(t, func(t *testing.T) {
		config := lookuptest.Config{Servers: 1, MemberTTL: time.Minute}
		private.Of(&config).SetAlarmsMax(alarmsMax)
		n := &notary{t: t, site: newSite(t, subject{name: "Open", driver: "sqlite"}), cluster: lookuptest.Start(t, config)}
		n.site.admin.SetMaxOpenConns(1)
		n.lister = n.open()
		test(t, n.newKey(t))
	})
}

// workFor makes the key's jobs take as long as their argument says, such as "8s". It returns the number of
// attempts that were aborted.
func (k *noteKey) workFor() (aborted *atomic.Int64) {
	aborted = new(atomic.Int64)
	k.onWork(func(ctx context.Context, job *noteJob) (noteChange, error) {
		d, err := time.ParseDuration(job.Args)
		select {
		case <-time.After(d):
		case <-ctx.Done():
			aborted.Add(1)
		}
		return appendLine(job.Args), err
	})
	return aborted
}

func (k *noteKey) placement() lookupclient.Placement {
	k.t.Helper()
	p, err := k.cluster.Client().Lookup(k.t.Context(), k.id)
	check(k.t, err)
	return p
}

// remove makes the cluster stop the key, and waits for its release.
func (k *noteKey) remove() {
	if err := k.cluster.Client().Remove(k.t.Context(), k.id, 0, nil); err != nil {
		k.t.Error(err)
	}
}

func (k *noteKey) drainOwner() {
	request := &apiv1.DrainMemberRequest{Name: string(k.placement().Member)}
	if _, err := apiv1.NewMembersClient(k.cluster.Client().Conn()).DrainMember(k.t.Context(), request); err != nil {
		k.t.Error(err)
	}
}

// move moves the key to the process that was started last.
func (k *noteKey) move() {
	request := lookupclient.MoveRequest{Identity: k.id, To: placement.MemberID(fmt.Sprint("notary-", k.lastID.Load()))}
	if _, err := k.cluster.Client().Move(k.t.Context(), request); err != nil {
		k.t.Error(err)
	}
}

func TestJobStops_KeyIsServedWhileItsJobFinishes(t *testing.T) {
	for name, test := range map[string]struct {
		stop          func(k *noteKey, stopOwner func())
		isKept        bool
		hasDeactivate bool
	}{
		"drain":           {stop: func(k *noteKey, _ func()) { k.drainOwner() }},
		"move":            {stop: func(k *noteKey, _ func()) { k.move() }},
		"remove":          {stop: func(k *noteKey, _ func()) { k.remove() }},
		"with Deactivate": {stop: func(k *noteKey, _ func()) { k.remove() }, hasDeactivate: true},
		"shutdown":        {stop: func(_ *noteKey, stopOwner func()) { stopOwner() }},
		"always-on":       {stop: func(_ *noteKey, stopOwner func()) { stopOwner() }, isKept: true},
	} {
		t.Run(name, func(t *testing.T) {
			withNotary(t, 0, func(t *testing.T, k *noteKey) {
				r := k.withJobs()
				if test.hasDeactivate {
					r.kind.Deactivate = func(*lookupclient.Activation, lookupclient.Deactivation) {}
				}
				if test.isKept {
					r.service.Member.Linger = time.Minute
				}
				owner := k.start(r)
				if test.isKept {
					_, _, err := k.cluster.Client().PlaceWith(t.Context(), k.id, lookupclient.PlaceOptions{Keep: true})
					check(t, err)
				}
				aborted := k.workFor()
				k.change(schedule(jobOptions{Args: "8s"}))
				before := k.placement()
				k.start(k.withJobs())

				var stopping sync.WaitGroup
				defer stopping.Wait()
				stopping.Go(func() { test.stop(k, owner.Stop) })
				time.Sleep(3 * time.Second)
				k.change(schedule(jobOptions{Args: "7s"})) // this owner has too little time for it
				time.Sleep(2 * time.Second)
				if got := k.placement().Epoch; got != before.Epoch {
					t.Errorf("got the epoch %d during the job, want %d", got, before.Epoch)
				}
				k.wantRuns(1)
				stopping.Wait()
				k.settle("8s", "7s")
				if k.wantRuns(2); aborted.Load() != 0 {
					t.Errorf("got %d aborted attempts, want 0", aborted.Load())
				}
			})
		})
	}
}

// Activation.Stop admits no further request, so the next request waits for the job, as for a running handler.
func TestJobStops_StopByApplication(t *testing.T) {
	withNotary(t, 0, func(t *testing.T, k *noteKey) {
		k.start(k.withJobs())
		k.onWork(func(ctx context.Context, job *noteJob) (noteChange, error) {
			time.Sleep(3 * time.Second)
			_, err := job.Update(context.Background(), appendLine("progress"))
			return appendLine("done"), err
		})
		k.change(schedule(jobOptions{}))
		time.Sleep(time.Second)
		before := k.placement()
		k.do(func(u *noteTurn) error { u.a.Stop(); return nil })
		k.change(appendLine("next request"))
		k.want(0, "progress", "done", "next request")
		k.wantRuns(1)
		if k.placement().Epoch == before.Epoch {
			t.Error("the activation has not stopped")
		}
	})
}

func TestJobStops_TimeLimits(t *testing.T) {
	stopInHandler := func(k *noteKey) { k.do(func(u *noteTurn) error { u.a.Stop(); return nil }) }
	for name, test := range map[string]struct {
		stopTimeout time.Duration
		stop        func(*noteKey)
		want        time.Duration // until the job is aborted
	}{
		"default":     {0, (*noteKey).remove, 9500 * time.Millisecond},
		"Stop":        {0, stopInHandler, 9500 * time.Millisecond},
		"StopTimeout": {35 * time.Second, (*noteKey).remove, 34500 * time.Millisecond},
		"shutdown":    {35 * time.Second, func(k *noteKey) { k.process.Stop() }, 34500 * time.Millisecond},
		"no second wait": {0, func(k *noteKey) {
			time.AfterFunc(5*time.Second, k.remove)
			k.process.Stop()
		}, 9500 * time.Millisecond},
		"failed write": {0, func(k *noteKey) {
			k.onNextWrite(loseWrite)
			k.wantError(k.tryChange(appendLine("lost")), errLostWrite)
		}, 0},
		"crash": {0, func(k *noteKey) {
			k.do(func(u *noteTurn) error { u.a.Fail(errLostWrite); u.a.Stop(); return nil })
		}, 0},
		// The lease of a minute has just been granted, and its second half is for the stop itself.
		"no leader": {time.Hour, func(k *noteKey) {
			owner := k.placement().Member
			k.drainOwner()
			time.Sleep(time.Second)
			k.cluster.Cut(string(owner), k.cluster.Servers()[0])
			time.Sleep(40 * time.Second)
			k.cluster.Heal()
		}, 29 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withNotary(t, 0, func(t *testing.T, k *noteKey) {
				r := k.withJobs()
				r.kind.StopTimeout = test.stopTimeout
				k.start(r)
				abortedAt := make(chan time.Time, 1)
				k.onWork(func(ctx context.Context, _ *noteJob) (noteChange, error) {
					if k.runs.Load() == 1 {
						<-ctx.Done()
						abortedAt <- time.Now()
					}
					return nil, nil
				})
				k.change(schedule(jobOptions{}))
				time.Sleep(time.Second)
				began := time.Now()
				test.stop(k)
				if got := (<-abortedAt).Sub(began); (got - test.want).Abs() > time.Second/2 {
					t.Errorf("the job was aborted after %v, want %v", got, test.want)
				}
			})
		})
	}
}

func TestJobStops_RolloutStartsNoJobTwice(t *testing.T) {
	withNotary(t, 0, func(t *testing.T, k *noteKey) {
		const count = 3 * jobrow.RunningMax
		old := k.start(k.withJobs())
		k.workFor()
		k.change(func(_ *note, key *jobKey) error {
			for range count {
				check(t, key.Schedule("work", jobOptions{Args: "4s"}))
			}
			return nil
		})
		k.start(k.withJobs())
		time.Sleep(time.Second)
		old.Stop()
		k.await("its jobs", func() bool { time.Sleep(time.Second); return len(k.stored().Jobs) == 0 })
		k.wantRuns(count)
	})
}

// While a receiver fails, its senders take all alarms. The receiver's reply then needs one more.
func TestJobLimits_ReplyGetsAlarm(t *testing.T) {
	const alarmsMax = 3
	withNotary(t, alarmsMax, func(t *testing.T, receiver *noteKey) {
		receiver.start(receiver.withJobs())
		var isFixed atomic.Bool
		receiver.onMessage(func(key *jobKey, m lookupclient.Message[string]) error {
			if !isFixed.Load() {
				return errLostWrite
			}
			return key.Send(m.From, "add", "reply")
		})
		var senders []*noteKey
		for range alarmsMax {
			sender := receiver.newKey(t)
			sender.change(send(receiver, "request"))
			senders = append(senders, sender)
		}
		receiver.wantError(receiver.newKey(t).tryChange(send(receiver, "new work")), lookupclient.ErrLimit)
		isFixed.Store(true)
		for _, sender := range senders {
			sender.await("the reply", func() bool { return len(sender.stored().Value.Lines) == 1 })
		}
	})
}

func TestJobLimits_SendersMakeRoomForReceivers(t *testing.T) {
	withNotary(t, 0, func(t *testing.T, k *noteKey) {
		const capacity = 10
		r := k.withJobs()
		r.service.Member.Capacity, r.kind.IdleTimeout = capacity, 15*time.Second
		k.start(r)
		var senders []*noteKey
		for range capacity {
			sender := k.newKey(t)
			sender.change(appendLine("active"))
			senders = append(senders, sender)
		}
		// The deliveries to the second receiver overlap with those to the first.
		for _, receiver := range []*noteKey{k, k.newKey(t)} {
			for _, sender := range senders {
				sender.change(send(receiver, "message"))
			}
			time.Sleep(5 * time.Second)
		}
		time.Sleep(2 * time.Minute)
		for _, sender := range senders {
			sender.want(0, "active")
		}
		if got := k.newKey(t).try(func(*noteTurn) {}); got != http.StatusOK {
			t.Errorf("a new key got the status %d, want 200", got)
		}
	})
}

func TestJobLimits_ServiceStartsWithoutRoomForLabel(t *testing.T) {
	withNotary(t, 0, func(t *testing.T, k *noteKey) {
		r := k.withJobs()
		r.service.Member.Labels = map[string]string{}
		for i := range placement.MemberLabelsMax {
			r.service.Member.Labels[fmt.Sprint("label", i)] = "x"
		}
		k.start(r)
		k.change(schedule(jobOptions{Args: "job"}))
		k.settle("job")
		k.change(send(k.newKey(t), "message"))
		k.awaitError("at most 31")
	})
}

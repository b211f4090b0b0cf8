package runner

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/testseed"
)

// Work continues soon after its cause of failure is gone, one key's trouble delays no other, and the cost grows no
// faster than the work. Each round has one trouble of a random size, beside the traffic of healthy keys.
func TestSeededTiming(t *testing.T) {
	seed := testseed.Get(t)
	for name, cause := range map[string]func(*round){
		"database outage": (*round).databaseOutage,
		"missing handler": (*round).missingHandler,
		"handler's bug":   (*round).handlersBug,
		"stuck receiver":  func(r *round) { r.silence(func(int) string { return "item/troubled" }) },
		"lost process":    func(r *round) { r.silence(func(i int) string { return fmt.Sprint("item/troubled", i) }) },
		"full records":    (*round).fullRecords,
		"full slots":      (*round).rolloutWithFullSlots,
		"moves":           (*round).moves,
		"fan-out":         (*round).fanOut,
	} {
		t.Run(name, func(t *testing.T) {
			for number := range uint64(longtest.Rounds(10, 1)) {
				runWorld(t, func(w *world) {
					w.random = rand.New(rand.NewPCG(seed, number))
					r := newRound(w)
					cause(r)
					r.check()
				})
			}
		})
	}
}

// Jobs that kill their process delay their neighbours by the search for them, which does not depend on how long those
// neighbours run. The second killer arrives during that search.
func TestSeededCrashes(t *testing.T) {
	const jobTime, searchTimeMax = 9 * time.Minute, 8 * time.Minute
	seed := testseed.Get(t)
	for number := range uint64(longtest.Rounds(100, 4)) {
		runWorld(t, func(w *world) {
			w.random = rand.New(rand.NewPCG(seed, number))
			l := newCrashLab(w, 10*time.Millisecond+w.upTo(2*time.Second), jobTime)
			others := make([]string, 10+w.intN(50))
			for i := range others {
				others[i] = w.schedule(fmt.Sprint("chat/", i), "work", 0)
			}
			killers := []string{w.schedule("chat/killer", "killer", 0)}
			if number%2 == 1 {
				pass(w.upTo(30 * time.Second))
				killers = append(killers, w.schedule("chat/killer2", "killer", 0))
			}

			// Each of the second killer's first two crashes can isolate a healthy job, which runs after the others.
			mayBeLate := 2 * (len(killers) - 1)
			pass(searchTimeMax + jobTime)
			if got := len(w.observed(Done)); got < len(others)-mayBeLate {
				w.Errorf("got %d results of %d after the search, want at most %d fewer", got, len(others), mayBeLate)
			}
			pass(time.Duration(mayBeLate) * jobTime)
			want(w, "neighbours that have finished", len(w.observed(Done)), len(others))
			pass(time.Hour)
			counted := 0
			for _, token := range killers {
				want(w, "a killer can give up", l.lastAttempt(token) > 5, true)
				counted += l.lastAttempt(token)
			}
			for _, token := range others {
				want(w, "the attempt of a healthy job", l.lastAttempt(token), 1)
			}
			w.locked(func() {
				if got, limit := l.crashes-counted, len(killers)*(bits.Len(uint(len(others)))+3); got > limit {
					w.Errorf("got %d crashes that do not count among %d jobs, want at most %d", got, len(others), limit)
				}
			})
		})
	}
}

// round records when the work of a world runs. The world's mutex guards the fields.
type round struct {
	*world
	// trouble is called for each message to a key whose name begins with "troubled", and its error is the handler's.
	trouble  func() error
	isSilent bool // such keys do not respond
	jobTime  time.Duration
	// failuresLeft is the number of further calls that fail by themselves, among the handlers of troubled keys.
	failuresLeft int

	work          map[string]*work // by token
	handlerErrors int
	deliveries    int
}

// work is the history of a job or a message.
type work struct {
	due, ended       time.Time
	deadline         time.Time // zero until its trouble has ended
	starts, failures int
}

const (
	healthyDelayMax = time.Second
	// resumeDelayMax is the longest time from the end of an outage until its work has run: the timeout of a delivery
	// that was lost just before, and the delay of the retry.
	resumeDelayMax = DeliveryTimeout + 5*time.Second
)

func newRound(w *world) *round {
	r := &round{world: w, work: map[string]*work{}, trouble: func() error { return nil }}
	w.writeTime = 2 * time.Millisecond
	w.job, w.message, w.deliver = r.runJob, r.applyMessage, r.carry
	go w.ringAlarms()
	return r
}

func isTroubled(key string) bool { return strings.Contains(key, "/troubled") }

func (r *round) runJob(ctx context.Context, e jobrow.Entry, attempt int) error {
	var jobTime time.Duration
	r.locked(func() {
		job := r.work[e.Token]
		job.starts++
		want(r, "the attempt, which counts only the handler's failures", attempt, job.failures+1)
		want(r, "has started early", time.Now().Before(job.due), false)
		jobTime = r.jobTime
	})
	if ctxtime.Wait(ctx, jobTime); ctx.Err() != nil {
		return ctx.Err()
	}
	return r.end(e, e.Name == "troubled")
}

func (r *round) applyMessage(_ *row, _ string, e jobrow.Entry) (err error) {
	if isTroubled(e.To) {
		r.locked(func() {
			if err = r.trouble(); errors.Is(err, errHandler) {
				r.handlerErrors++
			}
		})
	}
	if err != nil {
		return err
	}
	return r.end(e, isTroubled(e.To))
}

// end records that a handler has returned.
func (r *round) end(e jobrow.Entry, mayFail bool) (err error) {
	r.locked(func() {
		if mayFail && r.failuresLeft > 0 {
			r.failuresLeft--
			r.handlerErrors++
			r.work[e.Token].failures++
			err = errHandler
			return
		}
		r.work[e.Token].ended = time.Now()
	})
	return err
}

func (r *round) carry(ctx context.Context, d jobrow.Delivery) (jobrow.Ack, error) {
	var isLost bool
	r.locked(func() {
		r.deliveries++
		isLost = r.isSilent && isTroubled(d.To)
	})
	if isLost {
		<-ctx.Done()
		return jobrow.Ack{}, ctx.Err()
	}
	time.Sleep(time.Millisecond + r.upTo(10*time.Millisecond))
	return r.arrive(ctx, d)
}

// add stores the entries that a change adds. If within is not zero, each must have run within that time after it is
// due.
func (r *round) add(key string, within time.Duration, change func(*row)) {
	err := r.owner(key).write(r.Context(), func(stored *row) {
		before := len(stored.entries())
		change(stored)
		r.locked(func() {
			for _, e := range stored.entries()[before:] {
				added := &work{due: time.UnixMilli(e.At)}
				if within != 0 {
					added.deadline = added.due.Add(within)
				}
				r.work[e.Token] = added
			}
		})
	})
	if err != nil {
		r.Error(err)
	}
}

// passBesideHealthyKeys lets time pass, during which healthy keys of the same kinds have work.
func (r *round) passBesideHealthyKeys(d time.Duration) {
	const steps = 10
	for range steps {
		r.add(fmt.Sprint("order/healthy", r.intN(3)), healthyDelayMax, func(stored *row) {
			stored.send(fmt.Sprint("item/healthy", r.intN(3)), 0)
			stored.schedule("work", r.upTo(time.Second))
		})
		time.Sleep(d / steps)
	}
}

// endTrouble calls repair, after which all waiting work must have run within a time.
func (r *round) endTrouble(within time.Duration, repair func()) {
	r.locked(func() {
		repair()
		for _, waiting := range r.work {
			if waiting.deadline.IsZero() {
				waiting.deadline = time.Now().Add(within)
			}
		}
	})
	time.Sleep(within)
}

func (r *round) sendToTroubledKey() {
	for i := range 3 {
		r.add(fmt.Sprint("order/", i), 0, func(stored *row) {
			for range 1 + r.intN(3) {
				stored.send("item/troubled", 0)
			}
		})
	}
}

// After each outage, a handler fails once, which must cost only the first delay.
func (r *round) databaseOutage() {
	r.add("order/1", 0, func(stored *row) {
		stored.schedule("troubled", 0)
		stored.schedule("troubled", time.Second)
		stored.send("item/troubled", 0)
	})
	r.isDown.Store(true)
	time.Sleep(time.Minute + r.upTo(20*time.Minute))
	r.endTrouble(resumeDelayMax, func() {
		r.isDown.Store(false)
		r.failuresLeft = 2
	})
}

func (r *round) missingHandler() {
	r.trouble = func() error { return errors.New("the receiver's release has no such message") }
	r.sendToTroubledKey()
	r.passBesideHealthyKeys(5*time.Minute + r.upTo(20*time.Minute))
	r.endTrouble(resumeDelayMax, func() { r.trouble, r.failuresLeft = func() error { return nil }, 2 })
}

func (r *round) handlersBug() {
	r.trouble = func() error { return errHandler }
	r.sendToTroubledKey()
	r.passBesideHealthyKeys(20*time.Minute + r.upTo(time.Hour))
	r.rollOut()
	r.endTrouble(time.Minute, func() { r.trouble = func() error { return nil } })
}

// silence makes up to 1,500 keys send to receivers that do not respond.
func (r *round) silence(receiverOf func(sender int) string) {
	r.isSilent, r.writeTime = true, 0
	for i := range 600 + r.intN(900) {
		r.add(fmt.Sprint("order/", i), 0, func(stored *row) { stored.send(receiverOf(i), 0) })
	}
	r.passBesideHealthyKeys(15*time.Second + r.upTo(15*time.Second))
	r.endTrouble(resumeDelayMax, func() { r.isSilent = false })
}

func (r *round) fullRecords() {
	setRecords := func(count int) {
		r.add("item/troubled", 0, func(stored *row) {
			stored.setInbox(func(x *inbox) { x.Records = make([]string, count) })
		})
	}
	setRecords(jobrow.DeliveryRecordsMax)
	r.sendToTroubledKey()
	r.passBesideHealthyKeys(3*time.Minute + r.upTo(time.Minute))
	setRecords(0)
	r.endTrouble(resumeDelayMax, func() { r.failuresLeft = 2 })
}

// Each job fits the time to stop, so none may start twice.
func (r *round) rolloutWithFullSlots() {
	r.jobTime, r.writeTime = 4*time.Second, 0
	keys := []int{1, 7, 1000}[r.intN(3)]
	for i := range 1000 {
		r.add(fmt.Sprint("order/", i%keys), 0, func(stored *row) { stored.schedule("work", 0) })
	}
	time.Sleep(r.upTo(3 * time.Second))
	r.rollOut()
	r.endTrouble(jobrow.RecoveryDelay+4*r.jobTime+time.Second, func() {})
	r.locked(func() {
		repeated := 0
		for _, job := range r.work {
			repeated += job.starts - 1
		}
		want(r, "jobs that have started twice", repeated, 0)
	})
}

// The jobs outlast each rollout.
func (r *round) moves() {
	r.jobTime = time.Minute
	for i := range 1 + r.intN(3) {
		r.add(fmt.Sprint("order/", i), 0, func(stored *row) { stored.schedule("work", 0) })
	}
	for range 5 {
		time.Sleep(jobrow.RecoveryDelay + time.Second + r.upTo(20*time.Second))
		r.rollOut()
	}
	r.endTrouble(jobrow.RecoveryDelay+r.jobTime+time.Second, func() {})
}

func (r *round) fanOut() {
	receivers := 1000 + r.intN(1000)
	r.add("order/hub", 2*time.Second, func(stored *row) {
		for i := range receivers {
			stored.send(fmt.Sprint("item/", i), 0)
		}
	})
	r.add("order/other", 50*time.Millisecond, func(stored *row) { stored.send("item/other", 0) })
	for range 10 {
		began := time.Now()
		r.add("order/hub", 0, func(*row) {})
		want(r, "a request has waited for more than one other write", time.Since(began) > 2*r.writeTime, false)
		time.Sleep(10 * time.Millisecond)
	}
	time.Sleep(resumeDelayMax)
	// Each write has the whole header, so their number must not grow with it.
	if got := r.amends.Load(); got > 60 {
		r.Errorf("got %d writes for %d receivers, want at most 60", got, receivers)
	}
}

func (r *round) check() {
	time.Sleep(resumeDelayMax) // for the delivery records
	var queues []*Queue
	var entries, steps int
	r.locked(func() {
		late, worst := 0, time.Duration(0)
		for _, w := range r.work {
			if w.ended.IsZero() || w.ended.After(w.deadline) {
				late, worst = late+1, max(worst, w.ended.Sub(w.deadline))
			}
			steps += w.starts
		}
		if late > 0 {
			r.Errorf("%d of %d entries have not run, or up to %v too late", late, len(r.work), worst)
		}
		for key, stored := range r.rows {
			want(r, "the entries that are left in "+key, len(stored.entries()), 0)
		}
		// A message takes two writes, and a third if it has waited and then meets the floor. A start after a move
		// takes two. A wait adds one write, however long it is.
		if got, limit := int(r.amends.Load()), 4*len(r.work)+2*(steps+r.handlerErrors); got > limit {
			r.Errorf("got %d writes of the runner for %d entries, want at most %d", got, len(r.work), limit)
		}
		queues, entries = r.queues, len(r.work)
		steps += r.deliveries + len(r.attempts)
	})
	plans := 0
	for _, q := range queues {
		q.mu.Lock()
		plans += q.plans
		q.mu.Unlock()
	}
	if limit := 10 * (entries + steps); plans > limit {
		r.Errorf("got %d plans for %d entries and %d attempts, want at most %d", plans, entries, steps, limit)
	}
}

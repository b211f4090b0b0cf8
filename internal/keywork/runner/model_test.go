package runner

import (
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/placement"
)

// This file has a model of a store, its database and the network, which runs in virtual time.

// row is what the database has for a key. Its value is a ledger, so the rows alone show what was committed.
type row struct {
	epoch   placement.Epoch
	version int
	header  jobrow.Header

	scheduled, canceled, results []string // tokens
	sent                         []jobrow.Entry
	received                     []jobrow.Delivery // each with one message
}

// clip makes a copy of a row safe for append.
func (r row) clip() row {
	r.scheduled, r.canceled, r.results = slices.Clip(r.scheduled), slices.Clip(r.canceled), slices.Clip(r.results)
	r.sent, r.received = slices.Clip(r.sent), slices.Clip(r.received)
	return r
}

func (r row) entries() []jobrow.Entry { return r.header.Entries() }

func (r *row) schedule(name string, in time.Duration) (token string) {
	e := jobrow.Entry{Token: jobrow.NewToken(r.epoch), Name: name, At: time.Now().Add(in).UnixMilli()}
	r.header, r.scheduled = *r.header.With(e), append(r.scheduled, e.Token)
	return e.Token
}

// send adds a message whose sender's clock is wrong by skew.
func (r *row) send(to string, skew time.Duration) {
	e := jobrow.Entry{Token: jobrow.NewToken(r.epoch), Name: "note", To: to, At: time.Now().UnixMilli(), Stamp: time.Now().Add(skew).UnixMilli()}
	r.header, r.sent = *r.header.With(e), append(r.sent, e)
}

func (r *row) amend(amendments ...jobrow.Amendment) { r.header = *r.header.Amended(amendments) }

func (r *row) cancel(token string) {
	r.amend(jobrow.Amendment{Token: token, Remove: true})
	r.canceled = append(r.canceled, token)
}

var (
	errOutage  = errors.New("the connection has failed")
	errHandler = &jobrow.HandlerError{Err: errors.New("the handler has thrown")}
)

// world has the database and the owners. Set its functions before the first change.
type world struct {
	*testing.T

	job      func(ctx context.Context, e jobrow.Entry, attempt int) error
	onResult func(*row) // the rest of a job's result
	message  func(r *row, from string, e jobrow.Entry) error
	deliver  func(ctx context.Context, d jobrow.Delivery) (jobrow.Ack, error)

	hasTablePerKind bool                 // all with the same ID
	policy          jobrow.Policy        // of each job
	tracerProvider  trace.TracerProvider // of the next runner

	faultPercent atomic.Int64 // of each kind of fault
	isDown       atomic.Bool  // the database
	failovers    atomic.Int64 // that have lost commits
	writeTime    time.Duration
	amends       atomic.Int64 // calls of Row.Amend that have reached the database

	mu       sync.Mutex
	runner   *Runner // of the running process
	queues   []*Queue
	random   *rand.Rand
	rows     map[string]row
	undo     []earlierRow      // one for each commit
	owners   map[string]*owner // the latest of each key
	attempts []Attempt
	separate []KindPair             // the argument of each Config.OnSeparateTables
	drops    map[string]dropOutcome // by token
	moves    []time.Time            // the argument of each Key.Move
}

func runWorld(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // for late writes and deliveries
		w := &world{T: t, random: rand.New(rand.NewPCG(1, 1)), rows: map[string]row{}, owners: map[string]*owner{}}
		w.job = func(context.Context, jobrow.Entry, int) error { return nil }
		w.onResult = func(*row) {}
		w.message = func(*row, string, jobrow.Entry) error { return nil }
		w.deliver = w.arrive
		w.runner = w.newRunner()
		test(w)
	})
}

func (w *world) newRunner() *Runner {
	return NewRunner(Config{
		Deliver: func(ctx context.Context, d jobrow.Delivery) (jobrow.Ack, error) { return w.deliver(ctx, d) },
		Observe: func(a Attempt) { w.locked(func() { w.attempts = append(w.attempts, a) }) },

		OnSeparateTables: func(kinds KindPair) { w.locked(func() { w.separate = append(w.separate, kinds) }) },
		TracerProvider:   w.tracerProvider,
	})
}

// crash ends the process without a drain. Another process gets its keys, and loads each at its next call.
func (w *world) crash() {
	w.locked(func() {
		w.runner = w.newRunner()
		for key, old := range w.owners {
			old.stop()
			w.owners[key] = w.newOwner(key, old.epoch+1)
		}
	})
}

// stopTime is how long a rollout waits for running jobs.
const stopTime = 9500 * time.Millisecond

// rollOut drains the process, and then replaces it.
func (w *world) rollOut() {
	var runner *Runner
	w.locked(func() { runner = w.runner })
	select {
	case <-runner.Drain():
	case <-time.After(stopTime):
	}
	w.crash()
}

// ringAlarms wakes each key that has a due entry, as the cluster would.
func (w *world) ringAlarms() {
	for ctxtime.Wait(w.Context(), jobrow.RecoveryDelay) {
		var due []string
		w.locked(func() {
			for key, r := range w.rows {
				if r.header.HasEntries() && r.header.EarliestMs() <= time.Now().UnixMilli() {
					due = append(due, key)
				}
			}
		})
		for _, key := range due {
			go w.owner(key).alarm()
		}
	}
}

func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) movesSoFar() (moves []time.Time) {
	w.locked(func() { moves = slices.Clone(w.moves) })
	return moves
}

func (w *world) intN(n int) (i int) {
	w.locked(func() { i = w.random.IntN(n) })
	return i
}

func (w *world) upTo(limit time.Duration) time.Duration {
	return time.Duration(w.intN(int(limit.Milliseconds()))) * time.Millisecond
}

func (w *world) fault() bool { return int64(w.intN(100)) < w.faultPercent.Load() }

func (w *world) row(key string) (r row) {
	w.locked(func() { r = w.rows[key] })
	return r
}

// observed returns the attempts with a result.
func (w *world) observed(result Result) (list []Attempt) {
	w.locked(func() { list = slices.Clone(w.attempts) })
	return slices.DeleteFunc(list, func(a Attempt) bool { return a.Result != result })
}

// commit stores a row, unless another write or a new owner has come first, or a cause is missing.
func (w *world) commit(key string, r row, causes []jobrow.Cause) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if old := w.rows[key]; old.epoch != r.epoch || old.version+1 != r.version {
		return errOutage
	}
	if err := w.findCauses(key, causes); err != nil {
		return err
	}
	w.setRow(key, r)
	return nil
}

// arrive passes a delivery to the receiver's owner.
func (w *world) arrive(ctx context.Context, d jobrow.Delivery) (jobrow.Ack, error) {
	var ack jobrow.Ack
	o := w.owner(d.To)
	err := o.write(ctx, func(r *row) {
		var next *jobrow.Header
		next, ack = r.header.Receive(d, func(h *jobrow.Header, e jobrow.Entry) (*jobrow.Header, error) {
			r.header = *h
			if err := w.message(r, d.From, e); err != nil {
				return nil, err
			}
			r.received = append(r.received, jobrow.Delivery{From: d.From, Messages: []jobrow.Entry{e}})
			return new(r.header), nil
		})
		r.header, ack.Commit = *next, o.commitOf(r.version+1)
	})
	if errors.As(err, new(*jobrow.MissingCauseError)) {
		return jobrow.FailedAck(err), nil
	}
	return ack, err
}

// owner is an activation with its store. It implements [Key].
type owner struct {
	world *world
	key   string
	epoch placement.Epoch
	queue *Queue
	ctx   context.Context
	stop  context.CancelFunc

	turn      chan struct{}
	copy      *row // nil until the next load; guarded by turn
	confirmed int  // the version of the last load or write; guarded by turn
}

// owner returns the latest owner of a key.
func (w *world) owner(key string) *owner {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.owners[key] == nil {
		w.owners[key] = w.newOwner(key, 1)
	}
	return w.owners[key]
}

// replace gives a key a new owner. The previous one goes on for frozenFor, as if it had missed that.
func (w *world) replace(key string, frozenFor time.Duration) *owner {
	old := w.owner(key)
	time.AfterFunc(frozenFor, old.stop)
	w.locked(func() { w.owners[key] = w.newOwner(key, old.epoch+1) })
	return w.owner(key)
}

// newOwner returns an activation in the running process. The caller holds mu.
func (w *world) newOwner(key string, epoch placement.Epoch) *owner {
	o := &owner{world: w, key: key, epoch: epoch, turn: make(chan struct{}, 1)}
	o.ctx, o.stop = context.WithCancel(w.Context())
	o.queue = w.runner.NewQueue(jobrow.IdentityOf(key), epoch, o)
	w.queues = append(w.queues, o.queue)
	context.AfterFunc(o.ctx, o.queue.Close)
	return o
}

// change stores a change, and returns once the runner has done all that needs no time.
func (w *world) change(key string, change func(*row)) {
	w.Helper()
	if err := w.owner(key).write(w.Context(), change); err != nil {
		w.Fatal(err)
	}
	synctest.Wait()
}

// alarm does what a store does for an alarm.
func (o *owner) alarm() {
	_ = o.inTurn(o.ctx, func() error {
		o.report(jobrow.Report{IsWhole: true, Put: o.copy.header.Entries()})
		return o.store(func(*row) {})
	})
}

// inTurn calls f with a copy of the row.
func (o *owner) inTurn(ctx context.Context, f func() error) error {
	o.turn <- struct{}{}
	defer func() { <-o.turn }()
	if err := errors.Join(ctx.Err(), o.ctx.Err()); err != nil {
		return err
	}
	if o.copy == nil {
		if err := o.load(); err != nil {
			return err
		}
	}
	return f()
}

func (o *owner) load() error {
	w := o.world
	var r row
	w.locked(func() {
		r = w.rows[o.key]
		r.epoch = max(r.epoch, o.epoch)
		w.setRow(o.key, r)
	})
	if r.epoch != o.epoch || w.isDown.Load() {
		return errOutage
	}
	if r.version < o.confirmed {
		o.end()
		return errOutage
	}
	o.copy = &r
	o.report(jobrow.Report{IsWhole: true, Put: r.header.Entries()})
	return nil
}

// write stores a change.
func (o *owner) write(ctx context.Context, change func(*row)) error {
	return o.inTurn(ctx, func() error { return o.store(change) })
}

func (o *owner) store(change func(*row)) error {
	w, old, next := o.world, *o.copy, o.copy.clip()
	change(&next)
	report, causes := old.header.ChangeTo(&next.header).Report, next.header.Causes()
	next.header = *next.header.AsStored()
	next.version++
	o.copy = nil
	time.Sleep(w.writeTime)
	if w.faultPercent.Load() > 0 {
		time.Sleep(w.upTo(30 * time.Millisecond))
	}
	switch {
	case w.isDown.Load(), w.fault():
		return errOutage
	case w.fault():
		failovers := w.failovers.Load()
		time.AfterFunc(w.upTo(3*time.Second), func() {
			if w.failovers.Load() == failovers { // an abandoned statement ends with its server
				_ = w.commit(o.key, next, causes)
			}
		})
		return errOutage
	}
	if err := w.commit(o.key, next, causes); err != nil {
		return err
	}
	if w.fault() {
		return errOutage
	}
	o.copy = &next
	o.report(report)
	return nil
}

func (o *owner) Hold(ctx context.Context, _ bool, work func(context.Context) error) error {
	if o.ctx.Err() != nil {
		return o.ctx.Err()
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(o.ctx, cancel)()
	return work(ctx)
}

func (o *owner) HasJob(name string) bool { return name != "unknown" }

func (o *owner) Policy(context.Context, string) (jobrow.Policy, error) { return o.world.policy, nil }

func (o *owner) Run(ctx context.Context, token string, attempt int) error {
	var job *jobrow.Entry
	err := o.inTurn(ctx, func() error {
		job = o.copy.header.Find(token)
		return nil
	})
	if err != nil || job == nil {
		return err
	}
	if err := o.world.job(ctx, *job, attempt); err != nil {
		return err
	}
	return o.write(ctx, func(r *row) {
		if job := r.header.Find(token); job != nil {
			r.header = *r.header.WithFinished(job)
			r.results = append(r.results, token)
			o.world.onResult(r)
		}
	})
}

func (o *owner) Amend(ctx context.Context, amendments []jobrow.Amendment) error {
	return o.write(ctx, func(r *row) {
		o.world.amends.Add(1)
		r.amend(amendments...)
	})
}

func (o *owner) Move(wakeAt time.Time) {
	time.Sleep(10 * time.Millisecond) // for the alarm
	o.world.locked(func() { o.world.moves = append(o.world.moves, wakeAt) })
	o.stop()
}

// takes returns a job that needs some time.
func takes(d time.Duration) func(context.Context, jobrow.Entry, int) error {
	return func(ctx context.Context, _ jobrow.Entry, _ int) error {
		ctxtime.Wait(ctx, d)
		return ctx.Err()
	}
}

func want[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// pass lets time pass, and waits for what is due at its end.
func pass(d time.Duration) {
	synctest.Sleep(d)
}

// inbox is the part of a header that the deliveries to its key have left.
type inbox struct {
	Records []string `json:"receipts"`
	Floor   int64    `json:"floor"`
}

func (r row) inbox() (stored inbox) {
	_ = json.Unmarshal([]byte(r.header.Encode()), &stored) // an empty header has no JSON
	return stored
}

// setInbox changes that part of the row's header, and keeps the entries.
func (r *row) setInbox(change func(*inbox)) {
	stored := r.inbox()
	change(&stored)
	text, _ := json.Marshal(stored)
	h, _ := jobrow.ParseHeader(string(text))
	for _, e := range r.entries() {
		h = h.With(e)
	}
	r.header = *h
}

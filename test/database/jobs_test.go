//go:build linux

package database

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

// A row is a trap of jobs and messages. It gets a new key.
type jobRow struct {
	name string
	run  func(t *testing.T, k *noteKey)
}

// storeRows depend on what a database stores, and need no long wait.
var storeRows = []jobRow{
	{"result", testJobResult},
	{"other-writes-keep-jobs", testOtherWritesKeepJobs},
	{"replace-cancel-delete", testReplaceCancelDelete},
	{"many-keys", testJobsOfManyKeys},
	{"once", testJobOfOnce},
	{"list", testListOfJobs},
	{"messages", testMessages},
	{"write-on-lost-write", testWriteOnLostWrite},
	{"lost-debit", testLostDebit},
	{"lost-credit", testLostCredit},
	{"lost-sent", testLostSent},
	{"cause-of-moved-sender", testCauseOfMovedSender},
	{"read-of-lost-write", testReadOfLostWrite},
	{"replaced-table", testReplacedTable},
}

// timedRows need virtual time.
var timedRows = []jobRow{
	{"token-decides", testTokenDecides},
	{"failed-commit", testFailedCommit},
	{"late-write", testLateWrite},
	{"attempts-after-stops", testAttemptsAfterStops},
	{"failing-handler", testFailingHandler},
	{"ended-attempt", testEndedAttempt},
	{"kept-result", testKeptResult},
	{"refused-result", testRefusedResult},
	{"unstorable-result", testUnstorableResult},
	{"unexported-field", testUnexportedFieldOfJob},
	{"alarm-ends-with-entries", testAlarmEndsWithEntries},
	{"deletion-empties-row", testDeletionEmptiesRow},
	{"idle-delivery", testDeliveryThatAppliesNothing},
	{"writes-past-the-job", testWritesPastTheJob},
	{"invalid-changes", testInvalidChanges},
	{"cancel-by-name", testCancelByName},
	{"retry-keeps-token", testRetryKeepsToken},
	{"timeout-and-retry-after", testTimeoutAndRetryAfter},
	{"trace-continues", testTraceContinues},
	{"full-key-replies", testFullKeyReplies},
	{"deep-stored-arguments", testDeepStoredArguments},
	{"shared-writes", testSharedWrites},
	{"restore", testSweepAfterRestore},
	{"wrappers", testWrappersKeepHeaders},
	{"watch", testWatch},
	{"watch-ends", testWatchEnds},
	{"lost-acks", testLostAcks},
	{"late-copy", testLateCopy},
	{"failing-receiver", testFailingReceiver},
	{"deleted-sender", testDeletedSender},
	{"stop-without-receiver", testStopWithoutReceiver},
	{"clients-cannot-send", testClientsCannotSend},
}

// releaseRows start their own processes.
var releaseRows = []jobRow{
	{"rollout", testJobsInRollout},
	{"rollback", testJobsInRollback},
	{"alarm-in-rollback", testAlarmOutlastsRollback},
	{"timeouts", testJobsAndTimeouts},
	{"report-of-lost-writes", testReportOfLostWrites},
	{"lost-write-of-dead-owner", testLostWriteOfDeadOwner},
	{"own-alarm", testOwnAlarm},
	{"no-service", testJobsWithoutService},
}

// TestJobs runs each row on its own cluster and SQLite database, in virtual time.
func TestJobs(t *testing.T) {
	for i, row := range slices.Concat(releaseRows, storeRows, timedRows) {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNotary(t, subject{name: "Open", driver: "sqlite"})
				n.site.admin.SetMaxOpenConns(1) // the rows' own statements must not find the file locked
				if i >= len(releaseRows) {
					n.start(n.withJobs())
				}
				row.run(t, n.newKey(t))
			})
		})
	}
}

// TestJobs_Servers runs the rows for a store on each driver of a database server.
func TestJobs_Servers(t *testing.T) {
	for _, sub := range []subject{
		{name: "OpenPgx", driver: "pgx"}, {name: "Open+groups", driver: "pgx"}, {name: "Open", driver: "postgres"}, {name: "Open", driver: "mysql"},
	} {
		t.Run(sub.name+"/"+sub.driver, func(t *testing.T) {
			t.Parallel()
			n := newNotary(t, sub)
			n.start(n.withJobs())
			n.start(n.withJobs())
			for _, row := range storeRows {
				t.Run(row.name, func(t *testing.T) { row.run(t, n.newKey(t)) })
			}
		})
	}
}

// awkward is text that a statement or a character set could damage.
const awkward = "'\"\\\n\x00<😀>"

func inAnHour() time.Time { return time.Now().Add(time.Hour) }

func testJobResult(t *testing.T, k *noteKey) {
	k.onWork(func(ctx context.Context, job *noteJob) (noteChange, error) {
		if job.Attempt != 1 || job.Token == "" || !slices.Equal(job.Value.Lines, []string{"asked"}) {
			t.Errorf("got the job %+v", job)
		}
		job.Value.Lines[0] = "only in the job's copy"
		_, err := job.Update(ctx, appendLine("progress"))
		return appendLine(job.Args), err
	})
	k.change(func(n *note, key *jobKey) error {
		n.Lines = []string{"asked"}
		return key.Schedule("work", jobOptions{Args: awkward})
	})
	k.settle("asked", "progress", awkward)
	k.wantRuns(1)
	if got := k.column(); !strings.HasPrefix(got, "{") {
		t.Errorf("after the last job: got the row %q, want plain JSON", got)
	}
}

func testOtherWritesKeepJobs(t *testing.T, k *noteKey) {
	at := inAnHour().Truncate(time.Millisecond)
	k.change(schedule(jobOptions{ID: "a", At: at, Args: awkward}))
	add := func(n *note) error { n.Lines = append(n.Lines, "x"); return nil }
	k.do(func(u *noteTurn) error {
		setErr := u.notes.Set(u.ctx, u.a, note{})
		_, updateErr := u.notes.Update(u.ctx, u.a, add)
		_, batchErr := u.notes.Batch(u.ctx, u.a, add)
		_, onceErr := u.once.Update(u.ctx, u.a, "", "key", nil, func(n *note) (string, error) { return "", add(n) })
		return errors.Join(setErr, updateErr, batchErr, onceErr)
	})
	k.stop()
	k.change(appendLine("loaded"))
	k.want(1, "x", "x", "x", "loaded")
	if got := k.stored().Jobs[0]; got.Name != "work" || got.ID != "a" || !got.At.Equal(at) {
		t.Errorf("got the job %+v", got)
	}
}

// removals end the job with the ID "a".
var removals = map[string]func(*noteTurn) error{
	"cancel": func(u *noteTurn) error {
		return u.change(func(_ *note, key *jobKey) error { key.Cancel("a"); return nil })
	},
	"Key.Delete": func(u *noteTurn) error {
		return u.change(func(_ *note, key *jobKey) error { key.Delete(); return nil })
	},
	"State.Delete": func(u *noteTurn) error { return u.notes.Delete(u.ctx, u.a) },
	"replace":      func(u *noteTurn) error { return u.change(schedule(jobOptions{ID: "a", Args: "replacement"})) },
}

func testReplaceCancelDelete(t *testing.T, k *noteKey) {
	for name, remove := range removals {
		k := k.newKey(t)
		aborted := make(chan error, 1)
		k.onWork(func(ctx context.Context, job *noteJob) (noteChange, error) {
			if job.Args == "replacement" {
				return nil, nil
			}
			<-ctx.Done()
			_, err := job.Update(context.WithoutCancel(ctx), appendLine(name))
			aborted <- err
			return appendLine(name), nil
		})
		k.change(schedule(jobOptions{ID: "a"}))
		k.await("the job's start", func() bool { return k.runs.Load() > 0 })
		k.do(remove)
		k.await("the abort after "+name, func() bool { return len(aborted) > 0 })
		k.wantError(<-aborted, lookupclient.ErrJobCanceled)
		k.settle()
		if got := k.column(); got != "" {
			t.Errorf("%s: got the row %q, want an empty one", name, got)
		}
	}
}

// The job's write shares a batch with its replacement, so its context is not canceled yet.
func testTokenDecides(t *testing.T, k *noteKey) {
	for _, callsUpdate := range []bool{false, true} {
		k := k.newKey(t)
		finish := make(chan struct{})
		k.onWork(func(ctx context.Context, job *noteJob) (noteChange, error) {
			<-finish
			if callsUpdate {
				_, err := job.Update(ctx, appendLine("update"))
				k.wantError(err, lookupclient.ErrJobCanceled)
			}
			return appendLine("result"), nil
		})
		k.change(schedule(jobOptions{ID: "a"}))
		k.do(func(u *noteTurn) error {
			close(finish)
			time.Sleep(time.Second) // the job's write waits for this turn
			return u.change(schedule(jobOptions{ID: "a", At: inAnHour()}))
		})
		time.Sleep(time.Second)
		k.want(1)
	}
}

func testJobsOfManyKeys(t *testing.T, k *noteKey) {
	var keys []*noteKey
	var callers sync.WaitGroup
	for range 8 {
		k := k.newKey(t)
		keys = append(keys, k)
		for range 3 {
			callers.Go(func() { k.wantError(k.tryChange(schedule(jobOptions{Args: "x"})), nil) })
		}
	}
	callers.Wait()
	for _, k := range keys {
		k.settle("x", "x", "x")
	}
}

func testJobOfOnce(_ *testing.T, k *noteKey) {
	request := func(idempotencyKey, result string) error {
		return k.call(func(u *noteTurn) error {
			_, err := u.once.Change(u.ctx, u.a, "", idempotencyKey, nil, func(_ *note, key *jobKey) (string, error) {
				return result, key.Schedule("work", jobOptions{At: inAnHour()})
			})
			return err
		})
	}
	k.wantError(request("a", ""), nil)
	k.wantError(request("a", ""), nil)
	k.wantError(request("b", strings.Repeat("x", sqlstate.ResultBytesMax)), sqlstate.ErrValue)
	k.want(1)

	k.do(removals["Key.Delete"])
	k.wantError(request("a", ""), nil) // its receipt has outlasted the deletion
	k.want(0)
}

func testListOfJobs(t *testing.T, k *noteKey) {
	for identity, column := range map[string]string{
		"list/a":  `{"Lines":["plain"]}`,
		"list/b":  `j{"jobs":[],"receipts":[],"floor":5}` + "\n",
		"list/c":  `[`,
		"list/d":  `j{"jobs":[{"t":"1-a","name":"add","at":5,"to":"note/x","tries":2,"error":"no"}],"receipts":[],"floor":0}` + "\n",
		"list0/a": `{}`, "list-/a": `{}`,
	} {
		k.site.exec(t, fmt.Sprintf("INSERT INTO berth_state VALUES ('%s', 1, 1, '%s')", identity, column))
	}
	var got []string
	for item, err := range k.lister.List(t.Context(), "list") {
		got = append(got, fmt.Sprint(item.Key, item.Value.Lines, errors.Is(err, sqlstate.ErrValue)))
		for _, j := range item.Jobs {
			got = append(got, fmt.Sprintf("%s %v %d %d %s", j.Name, j.To, j.At.UnixMilli(), j.Attempts, j.Error))
		}
	}
	if want := []string{"a[plain] false", "c[] true", "d[] false", "add note/x 5 2 no"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func testFailedCommit(t *testing.T, k *noteKey) {
	for _, fault := range []writeFault{rejectWrite, loseWrite, loseResponse} {
		k := k.newKey(t)
		k.onWork(func(context.Context, *noteJob) (noteChange, error) {
			k.onNextWrite(fault)
			return appendLine("result"), nil
		})
		k.change(schedule(jobOptions{}))
		k.settle("result")
		time.Sleep(10 * time.Second)
		k.want(0, "result")
		k.wantRuns(1)
	}
}

// No request follows the write, so only an alarm that preceded it can start the job.
func testLateWrite(_ *testing.T, k *noteKey) {
	landed := make(chan error, 1)
	k.onNextWrite(func(ctx context.Context, write func(context.Context) error) error {
		time.AfterFunc(time.Second, func() { landed <- write(context.WithoutCancel(ctx)) })
		return errLostWrite
	})
	k.wantError(k.tryChange(schedule(jobOptions{Args: "late"})), lookupclient.ErrOutcomeUnknown)
	k.wantError(<-landed, nil)
	k.settle("late")
}

// A job that kills its process must not run at full speed for ever, and must be able to give up.
func testAttemptsAfterStops(t *testing.T, k *noteKey) {
	k.onWork(func(ctx context.Context, job *noteJob) (noteChange, error) {
		if job.Attempt > 2 {
			return appendLine("gave up"), nil
		}
		<-ctx.Done()
		time.Sleep(30 * time.Second) // the move must not wait for a handler that ignores its context
		return appendLine("interrupted"), nil
	})
	k.change(schedule(jobOptions{}))
	for run := range int64(4) { // the first start is not recorded, and the next crash only makes the job a suspect
		k.await("the next attempt", func() bool { return k.runs.Load() > run })
		// A graceful stop would wait for the job, and would count no attempt.
		k.do(func(u *noteTurn) error { u.a.Fail(errors.New("crash")); u.a.Stop(); return nil })
		began := time.Now()
		k.do(func(*noteTurn) error { return nil })
		if took := time.Since(began); took > time.Second {
			t.Errorf("the move took %v", took)
		}
	}
	k.settle("gave up")
	time.Sleep(30 * time.Second)
	k.want(0, "gave up")
}

func testFailingHandler(t *testing.T, k *noteKey) {
	failures := map[string]func() (noteChange, error){
		"not written":         func() (noteChange, error) { return nil, fmt.Errorf("not written: %w", lookupclient.ErrNotWritten) },
		"panic: handler":      func() (noteChange, error) { panic("handler") },
		"ended its goroutine": func() (noteChange, error) { runtime.Goexit(); return nil, nil },
	}
	keys, epochs := map[string]*noteKey{}, map[string]placement.Epoch{}
	for text, fail := range failures {
		k := k.newKey(t)
		keys[text] = k
		k.onWork(func(context.Context, *noteJob) (noteChange, error) { return fail() })
		k.do(func(u *noteTurn) error { epochs[text] = u.a.Epoch; return u.change(schedule(jobOptions{Args: "done"})) })
	}
	time.Sleep(45 * time.Second) // the sixth attempt comes after 23 to 31s, and the seventh after 47s or more
	for text, k := range keys {
		k.wantRuns(6)
		k.awaitError(text)
		k.work.Store(nil)
	}
	for text, k := range keys {
		k.settle("done")
		k.do(func(u *noteTurn) error {
			if u.a.Epoch != epochs[text] {
				return fmt.Errorf("%s has stopped the activation", text)
			}
			return nil
		})
	}
}

// A job that writes in another way than its own gets an error, and does not block the key.
func testWritesPastTheJob(_ *testing.T, k *noteKey) {
	var kept *noteTurn
	k.do(func(u *noteTurn) error { kept = u; return nil })
	errs := make(chan error, 2)
	k.onWork(func(ctx context.Context, job *noteJob) (noteChange, error) {
		_, err := kept.notes.Update(ctx, kept.a, func(n *note) error { n.Lines = append(n.Lines, "without a turn"); return nil })
		errs <- err
		return func(*note, *jobKey) error {
			_, err := job.Update(ctx, appendLine("inside the result"))
			errs <- err
			return nil
		}, nil
	})
	k.change(schedule(jobOptions{}))
	k.wantError(<-errs, lookupclient.ErrInvalid)
	begin := time.Now()
	k.wantError(<-errs, lookupclient.ErrJobCanceled)
	if waited := time.Since(begin); waited > time.Second {
		k.t.Errorf("the nested call has held the turn for %v", waited)
	}
	k.settle()
}

func testEndedAttempt(_ *testing.T, k *noteKey) {
	ended := make(chan *noteJob, 1)
	k.onWork(func(_ context.Context, job *noteJob) (noteChange, error) {
		if job.Attempt > 1 {
			return nil, nil
		}
		ended <- job
		return nil, errors.New("failed")
	})
	k.change(schedule(jobOptions{}))
	k.awaitError("failed")
	_, err := (<-ended).Update(context.Background(), appendLine("left behind"))
	k.wantError(err, lookupclient.ErrJobCanceled)
	k.settle()
}

func testInvalidChanges(t *testing.T, k *noteKey) {
	k.change(schedule(jobOptions{ID: "a", At: inAnHour()}))
	before := k.column()
	long := strings.Repeat("x", jobrow.ArgsBytesMax)
	replace := func(name string, o jobOptions) func(*jobKey) {
		return func(key *jobKey) { o.ID += "a"; _ = key.Schedule(name, o) }
	}
	for _, tt := range []struct {
		use  func(*jobKey)
		want error
	}{
		{replace("unknown", jobOptions{}), lookupclient.ErrInvalid},
		{replace("work", jobOptions{ID: long[:jobrow.IDBytesMax]}), lookupclient.ErrInvalid},
		{replace("work", jobOptions{At: time.Now().AddDate(101, 0, 0)}), lookupclient.ErrInvalid},
		{replace("work", jobOptions{Args: math.NaN()}), lookupclient.ErrInvalid},
		{replace("work", jobOptions{Args: 1}), lookupclient.ErrInvalid},
		{replace("work", jobOptions{Args: long}), lookupclient.ErrLimit},
		{func(key *jobKey) { _ = key.Send(placement.Identity{Kind: "note"}, "add", nil) }, lookupclient.ErrInvalid},
		{func(key *jobKey) { _ = key.Send(k.id, "", nil) }, lookupclient.ErrInvalid},
		{func(key *jobKey) { _ = key.Send(k.id, "add", struct{ amount int }{1}) }, lookupclient.ErrInvalid},
		{func(key *jobKey) {
			for range 2 * jobrow.EntriesBytesMax / len(long) {
				_ = key.Send(k.id, "add", long[:len(long)/2])
			}
		}, lookupclient.ErrLimit},
	} {
		k.wantError(k.tryChange(func(n *note, key *jobKey) error {
			n.Lines = []string{"the change has ignored the error"}
			tt.use(key)
			return nil
		}), tt.want)
		if got := k.column(); got != before {
			t.Fatalf("got the row %.200q, want %q", got, before)
		}
	}

	late := make(chan *jobKey, 1)
	k.change(func(_ *note, key *jobKey) error { late <- key; return nil })
	defer func() {
		if recover() == nil {
			t.Error("a Key works after its change")
		}
	}()
	(<-late).Cancel("a")
}

func testSharedWrites(t *testing.T, k *noteKey) {
	const changes = 40
	errRefused := errors.New("refused")
	k.onNextWrite(func(ctx context.Context, write func(context.Context) error) error {
		time.Sleep(time.Second) // the others arrive meanwhile
		return write(ctx)
	})
	at := time.Now().Add(3 * time.Second)
	var callers sync.WaitGroup
	for i := range changes {
		callers.Go(func() {
			want := []error{nil, errRefused}[i%2]
			k.wantError(k.tryChange(func(_ *note, key *jobKey) error {
				return errors.Join(key.Schedule("work", jobOptions{At: at, Args: "x"}), want)
			}), want)
		})
	}
	callers.Wait()
	k.want(changes / 2)
	k.do(func(*noteTurn) error { time.Sleep(3 * time.Second); return nil }) // the results wait for this turn
	k.settle(slices.Repeat([]string{"x"}, changes/2)...)
	if got := k.writes.Load(); got > changes/4 {
		t.Errorf("got %d writes for %d changes and their results", got, changes)
	}
}

// The row has no value, and the cluster has never heard of it.
func testSweepAfterRestore(t *testing.T, k *noteKey) {
	const row = `j{"jobs":[{"t":"1-abcdefghijklmnop","name":"work","at":%d,"args":"restored"}],"receipts":[],"floor":0}` + "\n"
	at := time.Now().Add(30 * time.Second)
	k.site.exec(t, fmt.Sprintf("INSERT INTO berth_state VALUES ('%v', 0, 0, '"+row+"')", k.id, at.UnixMilli()))
	k.site.exec(t, `INSERT INTO berth_state VALUES ('note/plain', 0, 0, '{}'), ('note/floor', 0, 0, 'j{"jobs":[],"receipts":[],"floor":1}')`)
	if got, err := k.lister.Sweep(t.Context(), k.cluster.Client(), "note"); got != 1 || err != nil {
		t.Fatalf("got %d keys, %v; want 1", got, err)
	}
	k.stop()
	k.settle("restored")
	if time.Now().Before(at) {
		t.Error("the job has run early")
	}
}

func testWrappersKeepHeaders(_ *testing.T, k *noteKey) {
	k.change(schedule(jobOptions{At: inAnHour()}))
	k.onNextWrite(func(_ context.Context, write func(context.Context) error) error { return write(context.Background()) })
	k.wantError(k.tryChange(appendLine("without the context")), lookupclient.ErrNotWritten)
	k.want(1)

	k.onNextWrite(func(context.Context, func(context.Context) error) error { return nil }) // the value is the same
	k.wantError(k.tryChange(schedule(jobOptions{At: inAnHour()})), lookupclient.ErrOutcomeUnknown)
}

func testWatch(t *testing.T, k *noteKey) {
	k.onWork(func(context.Context, *noteJob) (noteChange, error) {
		time.Sleep(time.Second)
		return appendLine("answer"), nil
	})
	k.do(func(u *noteTurn) error {
		for _, err := range u.notes.Watch(context.Background(), u.a) {
			k.wantError(err, lookupclient.ErrInvalid)
		}
		if err := u.change(schedule(jobOptions{})); err != nil {
			return err
		}
		go func() { k.wantError(k.tryChange(schedule(jobOptions{At: inAnHour()})), nil) }() // that changes no value
		var seen []int
		busy := make(chan struct{})
		for v, err := range u.notes.Watch(u.ctx, u.a) {
			k.wantError(err, nil)
			k.wantError(u.notes.Set(u.ctx, u.a, note{}), lookupclient.ErrInvalid)
			if seen = append(seen, len(v.Lines)); len(v.Lines) > 0 {
				go k.try(func(u *noteTurn) { close(busy); time.Sleep(time.Second); _ = u.change(appendLine("other turn")) })
				<-busy
				break
			}
		}
		if !slices.Equal(seen, []int{0, 1}) {
			t.Errorf("got values with %v lines, want 0 and 1", seen)
		}
		return u.change(appendLine("after the loop"))
	})
	k.want(1, "answer", "other turn", "after the loop")
}

func testWatchEnds(t *testing.T, k *noteKey) {
	var last error
	var watcher sync.WaitGroup
	watcher.Go(func() {
		last = k.call(func(u *noteTurn) (err error) {
			for _, err = range u.notes.Watch(u.ctx, u.a) {
			}
			return err
		})
	})
	time.Sleep(time.Second)
	began := time.Now()
	k.stop()
	watcher.Wait()
	k.wantError(last, lookupclient.ErrGone)
	if took := time.Since(began); took > time.Second {
		t.Errorf("the watch has held up the stop for %v", took)
	}
}

func testJobsInRollout(t *testing.T, k *noteKey) {
	old := k.start(k.withJobs())
	idle := k.newKey(t)
	idle.change(appendLine("active"))
	work := func(ctx context.Context, job *noteJob) (noteChange, error) {
		time.Sleep(8 * time.Second)
		return appendLine("done"), ctx.Err()
	}
	k.onWork(work)
	idle.onWork(work)
	k.change(schedule(jobOptions{}))
	k.start(k.withJobs())

	var stopping sync.WaitGroup
	stopping.Go(old.Stop)
	time.Sleep(3 * time.Second)
	k.change(appendLine("served meanwhile"))
	idle.change(schedule(jobOptions{})) // the old process has too little time for it
	stopping.Wait()
	k.want(0, "served meanwhile", "done")
	k.wantRuns(1)
	idle.settle("active", "done")
	idle.wantRuns(1)
}

func testJobsInRollback(t *testing.T, k *noteKey) {
	sender := k.newKey(t)
	current := k.start(k.withJobs())
	k.change(schedule(jobOptions{At: time.Now().Add(5 * time.Second), Args: "kept"}))
	current.Stop()

	withoutJobs := k.start(k.newRelease())
	k.change(appendLine("without jobs"))
	time.Sleep(10 * time.Second)
	k.want(1, "without jobs")
	withoutJobs.Stop()

	r := k.newRelease()
	r.notes.EnableJobs()
	withoutNames := k.start(r)
	k.change(appendLine("served"))
	sender.change(send(k, "message"))
	sender.awaitError("has no message")
	time.Sleep(10 * time.Second)
	k.want(1, "without jobs", "served")
	withoutNames.Stop()

	k.start(k.withJobs())
	sender.settle()
	k.await("the job", func() bool { return len(k.stored().Jobs) == 0 })
	if got := slices.Sorted(slices.Values(k.stored().Value.Lines)); !slices.Equal(got, []string{"kept", "message", "served", "without jobs"}) {
		t.Errorf("got the lines %q", got)
	}
}

// The alarm must outlast a release without jobs, because no request wakes the key afterwards.
func testAlarmOutlastsRollback(t *testing.T, k *noteKey) {
	current := k.start(k.withJobs())
	k.change(schedule(jobOptions{At: time.Now().Add(5 * time.Second), Args: "kept"}))
	current.Stop()

	r := k.newRelease()
	r.kind.Alarm = func(context.Context, *lookupclient.Activation) (time.Time, error) { return time.Time{}, nil }
	for _, release := range []*release{k.newRelease(), r} {
		withoutJobs := k.start(release)
		k.change(appendLine("served"))
		time.Sleep(time.Minute)
		withoutJobs.Stop()
	}

	k.start(k.withJobs())
	k.settle("served", "served", "kept")
}

// The kind has the default IdleTimeout.
func testJobsAndTimeouts(t *testing.T, k *noteKey) {
	r := k.withJobs()
	r.kind.HandlerTimeout = time.Second
	k.start(r)
	k.onWork(func(ctx context.Context, job *noteJob) (noteChange, error) {
		time.Sleep(5 * time.Second)
		return appendLine(job.Args), ctx.Err()
	})
	k.change(schedule(jobOptions{Args: "long"}))
	k.change(schedule(jobOptions{At: time.Now().Add(11 * time.Minute), Args: "woken"}))
	time.Sleep(10*time.Minute + 30*time.Second)
	if k.isActive() {
		t.Error("a waiting job has kept its key active")
	}
	k.settle("long", "woken")
	k.wantRuns(2)
}

func testOwnAlarm(t *testing.T, k *noteKey) {
	r := k.withJobs()
	r.kind.Alarm = func(ctx context.Context, a *lookupclient.Activation) (time.Time, error) {
		v, err := r.notes.Update(ctx, a, func(n *note) error {
			if !n.Deadline.IsZero() && !time.Now().Before(n.Deadline) {
				n.Lines, n.Deadline = append(n.Lines, "deadline"), time.Time{}
			}
			return nil
		})
		return v.Deadline, err
	}
	r.kind.NoAlarmOnLoad = true
	r.kind.IdleTimeout = time.Second // so that only the alarm wakes the key
	k.start(r)
	after := func(seconds time.Duration) time.Time { return time.Now().Add(seconds * time.Second) }
	k.change(schedule(jobOptions{At: after(10), Args: "first"}))
	k.change(schedule(jobOptions{At: after(40), Args: "last"}))
	k.do(func(u *noteTurn) error {
		return u.change(func(n *note, _ *jobKey) error { n.Deadline = after(25); return u.a.WakeBy(u.ctx, n.Deadline) })
	})
	ended := k.newKey(t)
	ended.change(schedule(jobOptions{At: after(10), Args: "kept"}))
	ended.do(func(u *noteTurn) error { defer u.a.Stop(); return u.a.EndAlarm(u.ctx) })

	k.settle("first", "deadline", "last")
	ended.settle("kept")
}

func testJobsWithoutService(t *testing.T, k *noteKey) {
	notes := k.withJobs().notes
	member := k.cluster.Join(lookupclient.MemberConfig{Name: "plain", Kinds: map[string]lookupclient.Kind{"note": notes.Kind(lookupclient.Kind{})}})
	_, _, err := k.cluster.Client().Place(t.Context(), k.id)
	check(t, err)
	check(t, member.Do(t.Context(), k.id, 0, func(ctx context.Context, a *lookupclient.Activation) error {
		_, err := notes.Change(ctx, a, send(k, "message"))
		k.wantError(err, lookupclient.ErrNoService)
		_, err = notes.Change(ctx, a, schedule(jobOptions{Args: "job"}))
		return err
	}))
	k.settle("job")

	lookupclient.HandleJob(notes, "work", func(context.Context, *noteJob) (noteChange, error) { return nil, nil })
	config := lookupclient.MemberConfig{Name: "twice", Address: "twice:1", Kinds: map[string]lookupclient.Kind{"note": notes.Kind(lookupclient.Kind{})}}
	_, err = k.cluster.Client().Join(t.Context(), config)
	k.wantError(err, lookupclient.ErrInvalid)
}

//go:build linux

package database

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
)

// This file has the rows for a database that loses its last commits, and breaks no connection.

// remember returns the function that makes the key's row go back to its present state.
func (k *noteKey) remember() (goBack func()) {
	var epoch, version int64
	var column sql.NullString
	where := fmt.Sprintf(" WHERE identity = '%v'", k.id)
	if err := k.site.admin.QueryRow("SELECT epoch, version, value FROM berth_state"+where).Scan(&epoch, &version, &column); err != nil {
		k.t.Error(err)
	}
	placeholder := "$1"
	if k.site.driver == "mysql" {
		placeholder = "?"
	}
	return func() {
		statement := fmt.Sprintf("UPDATE berth_state SET epoch = %d, version = %d, value = %s%s", epoch, version, placeholder, where)
		if _, err := k.site.admin.Exec(statement, column); err != nil {
			k.t.Error(err)
		}
	}
}

// beforeNextWrite calls f when the key's next write is about to be sent, and returns the result of that write.
func (k *noteKey) beforeNextWrite(f func()) <-chan error {
	result := make(chan error, 1)
	k.onNextWrite(func(ctx context.Context, write func(context.Context) error) error {
		f()
		err := write(ctx)
		result <- err
		return err
	})
	return result
}

// awaitNoEntries waits for all steps of the key's messages.
func (k *noteKey) awaitNoEntries() {
	k.t.Helper()
	k.await("the end of its entries", func() bool { return !strings.Contains(k.column(), `"t":`) })
}

func testWriteOnLostWrite(t *testing.T, k *noteKey) {
	k.change(appendLine("kept"))
	goBack := k.remember()
	k.change(appendLine("lost"))
	goBack()
	k.await("a new owner", func() bool { return k.tryChange(appendLine("next")) == nil })
	k.want(0, "kept", "next")
}

func testLostDebit(t *testing.T, k *noteKey) {
	receiver := k.newKey(t)
	k.change(appendLine("kept"))
	credit := receiver.beforeNextWrite(k.remember())
	k.change(send(receiver, "lost"))
	k.wantError(<-credit, lookupclient.ErrNotWritten)
	k.await("a new owner", func() bool { return k.tryChange(send(receiver, "next")) == nil })
	k.settle("kept")
	receiver.want(0, "next")
}

func testLostCredit(t *testing.T, k *noteKey) {
	receiver := k.newKey(t)
	receiver.change(appendLine("kept"))
	goBack, sent := receiver.remember(), make(chan (<-chan error), 1)
	receiver.beforeNextWrite(func() { sent <- k.beforeNextWrite(goBack) })
	k.change(send(receiver, "credit"))
	k.wantError(<-<-sent, lookupclient.ErrNotWritten)
	k.settle()
	receiver.want(0, "kept", "credit")
}

// The receiver must keep its delivery record, because the sender will deliver the message again.
func testLostSent(t *testing.T, k *noteKey) {
	receiver, forgetting := k.newKey(t), make(chan (<-chan error), 1)
	receiver.beforeNextWrite(func() { forgetting <- receiver.beforeNextWrite(k.remember()) })
	k.change(send(receiver, "credit"))
	k.wantError(<-<-forgetting, lookupclient.ErrNotWritten)
	k.awaitNoEntries()
	receiver.want(0, "credit")
}

// A new owner of the sender is no reason to fail the write, which may have the updates of requests too.
func testCauseOfMovedSender(t *testing.T, k *noteKey) {
	receiver := k.newKey(t)
	credit := receiver.beforeNextWrite(func() {
		if _, err := k.site.admin.Exec(fmt.Sprintf("UPDATE berth_state SET epoch = epoch + 1 WHERE identity = '%v'", k.id)); err != nil {
			t.Error(err)
		}
	})
	k.change(send(receiver, "credit"))
	check(t, <-credit)
	k.settle()
	receiver.want(0, "credit")
}

func (k *noteKey) shows(lines ...string) (ok bool) {
	k.try(func(u *noteTurn) {
		v, err := u.notes.Get(u.a)
		ok = err == nil && slices.Equal(v.Lines, lines)
	})
	return ok
}

// No request touches the key with the job, and the other only gets reads.
func testReadOfLostWrite(t *testing.T, k *noteKey) {
	worker, untouched := k.newKey(t), k.newKey(t)
	untouched.change(appendLine("kept"))
	placed, err := k.cluster.Client().Lookup(t.Context(), untouched.id)
	check(t, err)
	k.change(appendLine("kept"))
	worker.change(schedule(jobOptions{ID: "a", At: time.Now().Add(3 * time.Second), Args: "done"}))
	goBack, restoreJob := k.remember(), worker.remember()
	worker.change(func(_ *note, key *jobKey) error { key.Cancel("a"); return nil })
	k.change(appendLine("lost"))
	restoreJob()
	goBack()

	k.await("the stored value", func() bool { return k.shows("kept") })
	worker.settle("done")
	if now, err := k.cluster.Client().Lookup(t.Context(), untouched.id); err != nil || now.Epoch != placed.Epoch {
		t.Errorf("a key that has lost nothing has the epoch %d instead of %d: %v", now.Epoch, placed.Epoch, err)
	}
}

func testReplacedTable(t *testing.T, k *noteKey) {
	k.site.exec(t, "UPDATE berth_state SET version = version + 1 WHERE identity = 'berth-table-id'")
	defer k.site.exec(t, "UPDATE berth_state SET version = version - 1 WHERE identity = 'berth-table-id'")
	statuses := make(chan int)
	keys := make([]*noteKey, 20) // so that some claims share a statement
	for i := range keys {
		keys[i] = k.newKey(t)
		go func() { statuses <- keys[i].try(func(*noteTurn) {}) }()
	}
	for range keys {
		if <-statuses == http.StatusOK {
			t.Error("a key was loaded from another table")
		}
	}
	for _, key := range keys {
		var rows int
		check(t, k.site.admin.QueryRow(fmt.Sprintf("SELECT count(*) FROM berth_state WHERE identity = '%v'", key.id)).Scan(&rows))
		if rows > 0 {
			t.Errorf("%v has a claim in another table", key.id)
		}
	}
}

// The report must name the loss within 15 s, and must not take a purge or a reload of the table for one.
func testReportOfLostWrites(t *testing.T, k *noteKey) {
	r := k.withJobs()
	log := lineCounter{text: "lost confirmed writes"}
	named := lineCounter{text: k.id.String()}
	r.service.Client.Logger = slog.New(slog.NewTextHandler(io.MultiWriter(&log, &named), &slog.HandlerOptions{Level: slog.LevelError}))
	k.start(r)
	purged := k.newKey(t)
	k.change(appendLine("kept"))
	purged.change(appendLine("deleted"))
	purged.do(removals["State.Delete"])
	k.site.exec(t, "DELETE FROM berth_state WHERE value IS NULL")
	time.Sleep(time.Minute)
	k.site.exec(t, "CREATE TABLE dump AS SELECT * FROM berth_state; DELETE FROM berth_state")
	time.Sleep(time.Minute)
	k.site.exec(t, "INSERT INTO berth_state SELECT * FROM dump")
	time.Sleep(time.Minute)
	if log.count.Load() > 0 {
		t.Fatal("a false alarm")
	}

	goBack := k.remember()
	k.change(appendLine("lost"))
	time.Sleep(time.Minute)
	goBack()
	time.Sleep(15 * time.Second)
	if isShown := k.shows("kept"); !isShown || log.count.Load() != 1 || named.count.Load() != 1 {
		t.Errorf("the key shows the stored value: %v; %d lines report the loss, and %d name the key", isShown, log.count.Load(), named.count.Load())
	}
}

// The owner dies with the primary, so no process knows the lost commit. Its replacement is not the kind's first instance, and
// starts while the key still belongs to the dead owner.
func testLostWriteOfDeadOwner(t *testing.T, k *noteKey) {
	k.start(k.withJobs())
	owner := fmt.Sprint("notary-", k.lastID.Load())
	time.Sleep(time.Minute) // for the sweep of a first instance
	k.change(schedule(jobOptions{At: time.Now().Add(time.Minute), Args: "done"}))
	k.site.exec(t, "CREATE TABLE replica AS SELECT * FROM berth_state")
	time.Sleep(2 * time.Minute)
	k.want(0, "done")
	k.do(func(*noteTurn) error { return nil })
	k.start(k.withJobs())
	time.Sleep(time.Minute)

	k.cluster.Pause(owner)
	k.site.exec(t, "DELETE FROM berth_state; INSERT INTO berth_state SELECT * FROM replica")
	k.start(k.withJobs())
	time.Sleep(2 * time.Minute) // the lease lasts one
	k.want(0, "done")
	k.cluster.Resume(owner)
}

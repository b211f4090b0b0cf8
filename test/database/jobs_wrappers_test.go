//go:build linux

package database

import (
	"context"
	"database/sql"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

// This file tests wrappers of a Store that reach further rows with the context of a claim or a write. That
// context carries the header of the key's row, which has its jobs, messages and receipts.

// hookedStore replaces the claims and writes of a Store.
type hookedStore struct {
	lookupclient.Store[note]
	claim func(ctx context.Context, id placement.Identity, epoch placement.Epoch) (note, error)
	write func(ctx context.Context, id placement.Identity, epoch placement.Epoch, v note) (note, error)
}

func (s hookedStore) Claim(ctx context.Context, id placement.Identity, epoch placement.Epoch) (note, error) {
	if s.claim == nil {
		return s.Store.Claim(ctx, id, epoch)
	}
	return s.claim(ctx, id, epoch)
}

func (s hookedStore) Write(ctx context.Context, id placement.Identity, epoch placement.Epoch, v note) (note, error) {
	if s.write == nil {
		return s.Store.Write(ctx, id, epoch, v)
	}
	return s.write(ctx, id, epoch, v)
}

// inTurn returns a Store that passes each call to first, and then to second.
func inTurn(first, second lookupclient.Store[note], returnsFirst bool) hookedStore {
	both := func(call func(lookupclient.Store[note]) (note, error)) (note, error) {
		fromFirst, err := call(first)
		if err != nil {
			return fromFirst, err
		}
		fromSecond, err := call(second)
		if returnsFirst {
			return fromFirst, err
		}
		return fromSecond, err
	}
	return hookedStore{
		Store: first,
		claim: func(ctx context.Context, id placement.Identity, epoch placement.Epoch) (note, error) {
			return both(func(s lookupclient.Store[note]) (note, error) { return s.Claim(ctx, id, epoch) })
		},
		write: func(ctx context.Context, id placement.Identity, epoch placement.Epoch, v note) (note, error) {
			return both(func(s lookupclient.Store[note]) (note, error) { return s.Write(ctx, id, epoch, v) })
		},
	}
}

// underKind returns a Store that keeps each value under another kind.
func underKind(s lookupclient.Store[note], kind string) hookedStore {
	return hookedStore{
		Store: s,
		claim: func(ctx context.Context, id placement.Identity, epoch placement.Epoch) (note, error) {
			return s.Claim(ctx, placement.Identity{Kind: kind, Key: id.Key}, epoch)
		},
		write: func(ctx context.Context, id placement.Identity, epoch placement.Epoch, v note) (note, error) {
			return s.Write(ctx, placement.Identity{Kind: kind, Key: id.Key}, epoch, v)
		},
	}
}

// beforeWrite returns a Store that calls hook before each write.
func beforeWrite(s lookupclient.Store[note], hook func(context.Context, placement.Identity, placement.Epoch, note) error) hookedStore {
	write := func(ctx context.Context, id placement.Identity, epoch placement.Epoch, v note) (note, error) {
		if err := hook(ctx, id, epoch, v); err != nil {
			return v, err
		}
		return s.Write(ctx, id, epoch, v)
	}
	return hookedStore{Store: s, write: write}
}

const (
	// fullHeader has a job for the year 2096, a receipt and a floor.
	fullHeader = `j{"jobs":[{"t":"1-a","name":"work","at":4000000000000}],"receipts":["1-b"],"floor":5}` + "\n"
	// nextTable is the table of the second State.
	nextTable = "notes_next"
)

func (k *noteKey) openNext() *lookupclient.State[note] {
	options := sqlstate.Options{Table: nextTable, GroupCommit: strings.HasSuffix(k.site.name, "+groups")}
	return openWith[note](k.t, k.site, options)
}

func (k *noteKey) insertRow(table, kind, column string) {
	k.site.exec(k.t, fmt.Sprintf("INSERT INTO %s VALUES ('%s/%s', 0, 1, '%s')", table, kind, k.id.Key, column))
}

func (k *noteKey) columnIn(table, kind string) string {
	var column sql.NullString
	query := fmt.Sprintf("SELECT value FROM %s WHERE identity = '%s/%s'", table, kind, k.id.Key)
	check(k.t, k.site.admin.QueryRow(query).Scan(&column))
	return column.String
}

// wrapperCase is a release whose Store is a wrapper.
type wrapperCase struct {
	name string
	// wrap returns the wrapper. own is the Store that sqlstate has opened for the release's State.
	wrap func(k *noteKey, own lookupclient.Store[note]) lookupclient.Store[note]
	// ownKind is the kind of the row that has the key's header, if that is not the key's kind.
	ownKind string
	// The wrapper keeps a copy of the value in this table and under this kind, if they are set.
	copyTable, copyKind string
}

var wrapperCases = []wrapperCase{
	{
		name: "second-table", copyTable: nextTable, copyKind: "note",
		wrap: func(k *noteKey, own lookupclient.Store[note]) lookupclient.Store[note] {
			return inTurn(own, k.openNext().Store, true)
		},
	},
	{
		name: "second-table-first", copyTable: nextTable, copyKind: "note",
		wrap: func(k *noteKey, own lookupclient.Store[note]) lookupclient.Store[note] {
			return inTurn(k.openNext().Store, own, false)
		},
	},
	{
		name: "second-identity", copyTable: "berth_state", copyKind: "copy",
		wrap: func(_ *noteKey, own lookupclient.Store[note]) lookupclient.Store[note] {
			return inTurn(own, underKind(own, "copy"), true)
		},
	},
	{
		name: "second-identity-inside-write", copyTable: "berth_state", copyKind: "copy",
		wrap: func(_ *noteKey, own lookupclient.Store[note]) lookupclient.Store[note] {
			copies := underKind(own, "copy")
			return beforeWrite(own, func(ctx context.Context, id placement.Identity, epoch placement.Epoch, v note) error {
				if _, err := copies.Claim(ctx, id, epoch); err != nil {
					return err
				}
				_, err := copies.Write(ctx, id, epoch, v)
				return err
			})
		},
	},
	{
		name: "second-state", copyTable: nextTable, copyKind: "copy",
		wrap: func(k *noteKey, own lookupclient.Store[note]) lookupclient.Store[note] {
			copies := k.openNext()
			kinds := map[string]lookupclient.Kind{"copy": copies.Kind(lookupclient.Kind{})}
			member := k.cluster.Join(lookupclient.MemberConfig{Name: placement.MemberID("copies-" + k.id.Key), Kinds: kinds})
			copyID := placement.Identity{Kind: "copy", Key: k.id.Key}
			_, _, err := k.cluster.Client().Place(k.t.Context(), copyID)
			check(k.t, err)
			return beforeWrite(own, func(ctx context.Context, _ placement.Identity, _ placement.Epoch, v note) error {
				return member.Do(ctx, copyID, 0, func(ctx context.Context, a *lookupclient.Activation) error {
					return copies.Set(ctx, a, v)
				})
			})
		},
	},
	{
		name: "claim-inside-write",
		wrap: func(_ *noteKey, own lookupclient.Store[note]) lookupclient.Store[note] {
			return beforeWrite(own, func(ctx context.Context, id placement.Identity, epoch placement.Epoch, _ note) error {
				_, err := own.Claim(ctx, id, epoch)
				return err
			})
		},
	},
	{
		name: "write-inside-claim",
		wrap: func(_ *noteKey, own lookupclient.Store[note]) lookupclient.Store[note] {
			return hookedStore{Store: own, claim: func(ctx context.Context, id placement.Identity, epoch placement.Epoch) (note, error) {
				v, err := own.Claim(ctx, id, epoch)
				if err != nil {
					return v, err
				}
				return own.Write(ctx, id, epoch, v)
			}}
		},
	},
	{
		name: "renamed-identity", ownKind: "tenant",
		wrap: func(_ *noteKey, own lookupclient.Store[note]) lookupclient.Store[note] {
			return underKind(own, "tenant")
		},
	},
}

// run checks that the key's row keeps what its header had and gets a new job, and that no copy gets a header.
func (c wrapperCase) run(t *testing.T, k *noteKey) {
	ownKind := k.id.Kind
	if c.ownKind != "" {
		ownKind = c.ownKind
	}
	k.insertRow("berth_state", ownKind, fullHeader)
	r := k.withJobs()
	r.notes.Store = c.wrap(k, r.notes.Store)
	defer k.start(r).Stop()

	k.change(schedule(jobOptions{ID: "new", At: inAnHour()}))
	k.change(appendLine("written"))
	own := k.columnIn("berth_state", ownKind)
	for _, part := range []string{`"t":"1-a"`, `"id":"new"`, `"receipts":["1-b"],"floor":5`, `"written"`} {
		if !strings.Contains(own, part) {
			t.Errorf("got the row %q, want one with %s", own, part)
		}
	}
	if c.copyTable != "" {
		_, want, _ := strings.Cut(own, "\n")
		if got := k.columnIn(c.copyTable, c.copyKind); got != want {
			t.Errorf("got the copy %q, want only the value %q", got, want)
		}
	}
}

// inNotary runs a test on its own cluster and SQLite database, in virtual time.
func inNotary(t *testing.T, name string, test func(*testing.T, *noteKey)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			n := newNotary(t, subject{name: "Open", driver: "sqlite"})
			n.site.admin.SetMaxOpenConns(1) // the test's own statements must not find the file locked
			test(t, n.newKey(t))
		})
	})
}

func TestJobs_Wrappers(t *testing.T) {
	for _, c := range wrapperCases {
		inNotary(t, c.name, c.run)
	}
	inNotary(t, "copy-has-jobs", testCopyWithJobsIsRejected)
	inNotary(t, "copy-has-same-header", testCopyWithSameHeader)
	inNotary(t, "no-own-row", testClaimWithoutOwnRow)
	inNotary(t, "write-to-unclaimed-row", testWriteToUnclaimedRow)
	inNotary(t, "write-with-context-of-claim", testWriteWithContextOfClaim)
	inNotary(t, "dropped-context-without-jobs", testDroppedContextWithoutJobs)
}

// A State without jobs may have a wrapper that drops the context. Only the rows whose header that would erase fail.
func testDroppedContextWithoutJobs(t *testing.T, k *noteKey) {
	r := k.newRelease()
	inner := r.notes.Store
	write := func(_ context.Context, id placement.Identity, epoch placement.Epoch, v note) (note, error) {
		return inner.Write(context.Background(), id, epoch, v)
	}
	r.notes.Store = hookedStore{Store: inner, write: write}
	k.insertRow("berth_state", k.id.Kind, fullHeader)
	k.start(r)

	if err := k.tryChange(appendLine("lost")); err == nil || !strings.Contains(err.Error(), "with its context") {
		t.Errorf("got the error %v, want one about the wrapper's context", err)
	}
	k.wantColumn("berth_state", k.id.Kind, fullHeader)
	other := k.newKey(t)
	other.change(appendLine("served"))
	other.want(0, "served")
}

// A shared statement has no context, so each row must have its header before it joins a group.
func TestJobs_WrappersWithGroups(t *testing.T) {
	for _, c := range wrapperCases {
		t.Run(c.name, func(t *testing.T) { // a cluster remembers its first table, which differs between the cases
			c.run(t, newNotary(t, subject{name: "Open+groups", driver: "pgx"}).newKey(t))
		})
	}
}

func (k *noteKey) wantNoActivation() {
	k.t.Helper()
	if got := k.try(func(*noteTurn) {}); got == http.StatusOK {
		k.t.Errorf("got status %d, want a failed activation", got)
	}
}

func (k *noteKey) wantColumn(table, kind, want string) {
	k.t.Helper()
	if got := k.columnIn(table, kind); got != want {
		k.t.Errorf("got the row %q in %s, want %q", got, table, want)
	}
}

// If the State used only the value of such a row, the row's jobs would never run.
func testCopyWithJobsIsRejected(_ *testing.T, k *noteKey) {
	r := k.withJobs()
	r.notes.Store = inTurn(k.openNext().Store, r.notes.Store, false)
	k.insertRow(nextTable, "note", fullHeader)
	k.start(r)
	k.wantNoActivation()
	k.wantColumn(nextTable, "note", fullHeader)
}

// Release 0.14.0 has stored the key's header in each copy too.
func testCopyWithSameHeader(t *testing.T, k *noteKey) {
	wrapperCase{
		copyTable: nextTable, copyKind: "note",
		wrap: func(k *noteKey, own lookupclient.Store[note]) lookupclient.Store[note] {
			next := k.openNext().Store
			k.insertRow(nextTable, "note", fullHeader)
			return inTurn(own, next, true)
		},
	}.run(t, k)
}

func testClaimWithoutOwnRow(t *testing.T, k *noteKey) {
	for _, wrap := range []func(own lookupclient.Store[note]) hookedStore{
		func(own lookupclient.Store[note]) hookedStore { // drops the context
			return hookedStore{Store: own, claim: func(_ context.Context, id placement.Identity, epoch placement.Epoch) (note, error) {
				return own.Claim(context.Background(), id, epoch)
			}}
		},
		func(own lookupclient.Store[note]) hookedStore { // either row could be meant
			return inTurn(underKind(own, "first"), underKind(own, "second"), true)
		},
	} {
		r := k.withJobs()
		r.notes.Store = wrap(r.notes.Store)
		process := k.start(r)
		k.newKey(t).wantNoActivation()
		process.Stop()
	}
}

// The other key is active in the same table, so its epoch lets the write pass the fence.
func testWriteToUnclaimedRow(t *testing.T, k *noteKey) {
	other := k.newKey(t)
	other.insertRow("berth_state", "note", fullHeader)
	var otherEpoch placement.Epoch
	r := k.withJobs()
	own := r.notes.Store
	r.notes.Store = beforeWrite(own, func(ctx context.Context, _ placement.Identity, _ placement.Epoch, v note) error {
		_, err := own.Write(ctx, other.id, otherEpoch, v)
		return err
	})
	k.start(r)
	other.do(func(u *noteTurn) error { otherEpoch = u.a.Epoch; return nil })
	k.wantError(k.tryChange(appendLine("written")), lookupclient.ErrNotWritten)
	other.wantColumn("berth_state", "note", fullHeader)
}

// The context of a claim knows only the header of that time.
func testWriteWithContextOfClaim(_ *testing.T, k *noteKey) {
	var ofClaim context.Context
	r := k.withJobs()
	own := r.notes.Store
	r.notes.Store = hookedStore{Store: own, claim: func(ctx context.Context, id placement.Identity, epoch placement.Epoch) (note, error) {
		ofClaim = ctx
		return own.Claim(ctx, id, epoch)
	}}
	k.start(r)
	k.change(schedule(jobOptions{At: time.Now().Add(time.Hour)}))
	k.onNextWrite(func(_ context.Context, write func(context.Context) error) error { return write(ofClaim) })
	k.wantError(k.tryChange(appendLine("written")), lookupclient.ErrNotWritten)
	k.want(1)
}

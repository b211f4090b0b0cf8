//go:build linux

package database

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/lookupclient/service/servicetest"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

// This file has the service for the rows of jobs_test.go and jobs_messages_test.go.

// note is the value of the kind "note". Its job "work" and its message "add" append their argument.
type note struct {
	Lines    []string          `json:",omitempty"`
	Deadline time.Time         `json:",omitzero"`
	Receipts sqlstate.Receipts `json:",omitempty"`
	unstored bool
}

type (
	noteJob    = lookupclient.Job[note, string]
	noteChange = lookupclient.Change[note]
	jobKey     = lookupclient.Key
	jobOptions = lookupclient.JobOptions
)

func appendLine(line string) noteChange {
	return func(n *note, _ *jobKey) error { n.Lines = append(n.Lines, line); return nil }
}

func schedule(options jobOptions) noteChange {
	return func(_ *note, key *jobKey) error { return key.Schedule("work", options) }
}

// notary is a cluster and a database, with the processes of one service.
type notary struct {
	t       *testing.T
	site    *site
	cluster *lookuptest.Cluster
	keys    sync.Map // of *noteKey, by name
	calls   sync.Map // of func(*noteTurn), by number
	lastID  atomic.Int64

	lister  *lookupclient.State[note]
	process *servicetest.Process // gets the requests
}

func newNotary(t *testing.T, sub subject) *notary {
	n := &notary{t: t, site: newSite(t, sub)}
	config := lookuptest.Config{Servers: 1, MemberTTL: time.Minute}
	private.Of(&config).SetProduction()
	n.cluster = lookuptest.Start(t, config)
	n.lister = n.open()
	return n
}

func (n *notary) open() *lookupclient.State[note] {
	return openWith[note](n.t, n.site, sqlstate.Options{GroupCommit: strings.HasSuffix(n.site.name, "+groups")})
}

// release is the code of a process.
type release struct {
	notes   *lookupclient.State[note]
	kind    lookupclient.Kind
	service *service.Service
	once    *sqlstate.Once[note, string]
}

// newRelease returns a release whose writes pass through a wrapper. It has no jobs.
func (n *notary) newRelease() *release {
	r := &release{notes: n.open(), service: &service.Service{}}
	r.notes.Store = faultyStore{r.notes.Store, n}
	var err error
	r.once, err = sqlstate.OpenOnce[string](n.t.Context(), n.site.admin, r.notes, func(v *note) *sqlstate.Receipts { return &v.Receipts })
	check(n.t, err)
	r.service.Client.Logger = slog.New(slog.DiscardHandler)
	return r
}

// withJobs returns a release with the job and the message.
func (n *notary) withJobs() *release {
	r := n.newRelease()
	work := func(ctx context.Context, job *noteJob) (noteChange, error) {
		k := n.keyNamed(job.Key)
		k.runs.Add(1)
		if work := k.work.Load(); work != nil {
			return (*work)(ctx, job)
		}
		return appendLine(job.Args), nil
	}
	lookupclient.HandleJob(r.notes, "work", work)
	lookupclient.HandleJobWith(r.notes, "limited", lookupclient.JobPolicy{Timeout: time.Second}, work)
	lookupclient.HandleMessage(r.notes, "add", func(v *note, key *jobKey, m lookupclient.Message[string]) error {
		v.Lines = append(v.Lines, m.Args)
		v.unstored = m.Args == "set unstored"
		if receive := n.keyNamed(key.Identity().Key).receive.Load(); receive != nil {
			return (*receive)(key, m)
		}
		return nil
	})
	return r
}

// start starts a process, which gets the requests from now on.
func (n *notary) start(r *release) *servicetest.Process {
	r.service.Host("note", r.notes.Kind(r.kind))
	r.service.Handle("POST /{key}/{call}", "note", func(_ http.ResponseWriter, req *http.Request, a *lookupclient.Activation) {
		call, _ := n.calls.Load(req.PathValue("call"))
		call.(func(*noteTurn))(&noteTurn{r, req.Context(), a})
	})
	n.process = servicetest.StartInMemory(n.t, n.cluster, fmt.Sprint("notary-", n.lastID.Add(1)), r.service)
	return n.process
}

// noteTurn is a handler's turn on the owner.
type noteTurn struct {
	*release
	ctx context.Context
	a   *lookupclient.Activation
}

func (u *noteTurn) change(change noteChange) error {
	_, err := u.notes.Change(u.ctx, u.a, change)
	return err
}

// noteKey is one identity, and what its handlers and writes do.
type noteKey struct {
	*notary
	t  *testing.T
	id placement.Identity

	work         atomic.Pointer[func(context.Context, *noteJob) (noteChange, error)]
	receive      atomic.Pointer[func(*jobKey, lookupclient.Message[string]) error]
	fault        atomic.Pointer[writeFault] // replaces the next write
	runs, writes atomic.Int64
}

// writeFault may call write.
type writeFault = func(ctx context.Context, write func(context.Context) error) error

func (n *notary) newKey(t *testing.T) *noteKey {
	k := n.keyNamed(fmt.Sprint("k", n.lastID.Add(1)))
	k.t = t
	return k
}

func (n *notary) keyNamed(name string) *noteKey {
	k, _ := n.keys.LoadOrStore(name, &noteKey{notary: n, id: placement.Identity{Kind: "note", Key: name}})
	return k.(*noteKey)
}

func (k *noteKey) onWork(f func(context.Context, *noteJob) (noteChange, error)) { k.work.Store(&f) }

func (k *noteKey) onMessage(f func(*jobKey, lookupclient.Message[string]) error) { k.receive.Store(&f) }

func (k *noteKey) onNextWrite(f writeFault) { k.fault.Store(&f) }

type faultyStore struct {
	lookupclient.Store[note]
	notary *notary
}

func (s faultyStore) Write(ctx context.Context, id placement.Identity, epoch placement.Epoch, v note) (note, error) {
	k := s.notary.keyNamed(id.Key)
	k.writes.Add(1)
	fault := k.fault.Swap(nil)
	if fault == nil {
		return s.Store.Write(ctx, id, epoch, v)
	}
	return v, (*fault)(ctx, func(ctx context.Context) error {
		_, err := s.Store.Write(ctx, id, epoch, v)
		return err
	})
}

var errLostWrite = errors.New("the connection is lost")

func rejectWrite(context.Context, func(context.Context) error) error {
	return lookupclient.ErrNotWritten
}

func loseWrite(context.Context, func(context.Context) error) error { return errLostWrite }

func loseResponse(ctx context.Context, write func(context.Context) error) error {
	return errors.Join(write(ctx), errLostWrite)
}

// try runs handler on the key's owner, and returns the status of the request.
func (k *noteKey) try(handler func(*noteTurn)) int {
	call := fmt.Sprint(k.lastID.Add(1))
	k.calls.Store(call, handler)
	resp, err := k.process.Client.Post(k.process.URL+"/"+k.id.Key+"/"+call, "", nil)
	if err != nil {
		k.t.Error(err)
		return 0
	}
	defer resp.Body.Close()
	return resp.StatusCode
}

// call runs handler on the key's owner, and returns its error.
func (k *noteKey) call(handler func(*noteTurn) error) error {
	result := make(chan error, 1)
	if status := k.try(func(u *noteTurn) { result <- handler(u) }); status != http.StatusOK {
		return fmt.Errorf("got status %d", status)
	}
	return <-result
}

func (k *noteKey) do(handler func(*noteTurn) error) {
	k.t.Helper()
	check(k.t, k.call(handler))
}

func (k *noteKey) tryChange(change noteChange) error {
	return k.call(func(u *noteTurn) error { return u.change(change) })
}

func (k *noteKey) change(change noteChange) {
	k.t.Helper()
	check(k.t, k.tryChange(change))
}

func (k *noteKey) stop() {
	k.t.Helper()
	k.do(func(u *noteTurn) error { u.a.Stop(); return nil })
}

func (k *noteKey) isActive() bool {
	_, err := k.cluster.Client().Lookup(k.t.Context(), k.id)
	return err == nil
}

// stored returns the key as List has it, without activating it.
func (k *noteKey) stored() lookupclient.StoredKey[note] {
	k.t.Helper()
	for item, err := range k.lister.List(k.t.Context(), "note") {
		check(k.t, err)
		if item.Key == k.id.Key {
			return item
		}
	}
	return lookupclient.StoredKey[note]{}
}

func (k *noteKey) column() string {
	k.t.Helper()
	var column sql.NullString
	check(k.t, k.site.admin.QueryRow("SELECT value FROM berth_state WHERE identity = '"+k.id.String()+"'").Scan(&column))
	return column.String
}

// await waits for up to a minute, which is long for a busy machine.
func (k *noteKey) await(what string, isDone func() bool) {
	k.t.Helper()
	for deadline := time.Now().Add(time.Minute); !isDone(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			k.t.Fatalf("%v: waited in vain for %s; the row is %.500s", k.id, what, k.column())
		}
	}
}

// want checks the stored lines, and the number of stored jobs and pending messages.
func (k *noteKey) want(jobs int, lines ...string) {
	k.t.Helper()
	if got := k.stored(); len(got.Jobs) != jobs || !slices.Equal(got.Value.Lines, lines) {
		k.t.Fatalf("%v: got the row %.500s, want %d jobs and the lines %q", k.id, k.column(), jobs, lines)
	}
}

// settle waits until the key has no job or pending message, and then checks its lines.
func (k *noteKey) settle(lines ...string) {
	k.t.Helper()
	k.await("its jobs and messages", func() bool { return len(k.stored().Jobs) == 0 })
	k.want(0, lines...)
}

func (k *noteKey) awaitError(text string) {
	k.t.Helper()
	k.await("the error "+text, func() bool {
		return slices.ContainsFunc(k.stored().Jobs, func(j lookupclient.StoredJob) bool { return strings.Contains(j.Error, text) })
	})
}

func (k *noteKey) wantRuns(want int64) {
	k.t.Helper()
	if got := k.runs.Load(); got != want {
		k.t.Fatalf("%v: the job's handler has run %d times, want %d", k.id, got, want)
	}
}

func (k *noteKey) wantError(got, want error) {
	k.t.Helper()
	if !errors.Is(got, want) {
		k.t.Errorf("%v: got the error %v, want %v", k.id, got, want)
	}
}

// newCourier returns the Post of another member, as a frozen earlier owner has one.
func (n *notary) newCourier() *keywork.Post {
	dial := n.cluster.Config("courier").Dial
	transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) }}
	n.t.Cleanup(transport.CloseIdleConnections)
	router := &httproute.Router{Client: n.cluster.NewClient("courier"), Transport: transport}
	post := keywork.NewPost(router.Do, nil)
	n.cluster.Join(lookupclient.MemberConfig{
		Name: "courier", Kinds: map[string]lookupclient.Kind{"other": {}}, Labels: map[string]string{keywork.Label: post.LabelValue()},
	})
	return post
}

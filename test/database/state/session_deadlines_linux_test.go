package state

import (
	"encoding/json"
	"net/url"
	"strings"
	"time"

	"github.com/berth/berth/internal/proctest"
)

// The deadlines of the rows, in Unix seconds. Zero is none.
var (
	past  = time.Now().Add(-time.Hour).Unix()
	soon  = past + 24*3600
	later = soon + 3600
)

// timed is a session with a kind of its own, usually with a deadline. It plays the agent, and the callback.
type timed struct {
	*session
	kind       string
	agent      *fakeAgent
	callbacks  *int // how many have begun
	attempts   *int // the same for the job "work"
	linkNumber int  // among those of the kind
}

// timedCart is the value of such a State, or a change that appends its items.
type timedCart struct {
	Items []string `json:"items"`
	At    any      `json:"at"`
	Form  string   `json:"form,omitempty"` // selects what the option deadline returns
}

func due(at int64, items ...string) timedCart {
	c := timedCart{Items: append([]string{}, items...)}
	if at != 0 {
		c.At = at
	}
	return c
}

// withDeadline gives a row an open State with the variant "deadline".
func withDeadline(check func(*timed)) func(*session) { return withLink("deadline", check) }

// withLink gives a row an open State for a kind of its own.
func withLink(variant string, check func(*timed)) func(*session) {
	return func(s *session) {
		d := s.newTimed()
		d.open(variant, nil).wantSuccess()
		check(d)
		d.do("close") // an old psycopg cannot wait for a descriptor above 1,023
	}
}

// newTimed returns a session on the same table, for a new kind. Its State is not open yet.
func (s *session) newTimed() *timed {
	kind := newTableName()
	return &timed{s.newSession(s.t, s.table).of(kind + "/1"), kind, newFakeAgent(kind), new(int), new(int), 1}
}

// inOwnProcess returns an open session of another subject, which has no agent unless env names one.
func (s *session) inOwnProcess(env ...string) *session {
	own := s.sources.startSubjectWith(s.t, s.driver, s.ownDatabases(), env...).newSession(s.t, s.table)
	own.open("").wantSuccess()
	return own
}

func (s *session) ownDatabases() databases { return databases{s.database, s.database} }

func (d *timed) open(variant string, o options) *call {
	return d.openTarget(target{User: d.database.user, Kind: d.kind, Variant: variant, Options: o})
}

// inTable returns a session for the same key in a table. Its State is not open yet.
func (d *timed) inTable(table string) *timed {
	return &timed{d.newSession(d.t, table).of(d.identity), d.kind, d.agent, new(int), new(int), d.linkNumber + 1}
}

func (d timed) under(epoch int) *timed {
	d.session = d.session.under(epoch)
	return &d
}

func (d *timed) merge(change timedCart) *call { return d.start("merge", change) }

// set stores a deadline, and appends items.
func (d *timed) set(at int64, items ...string) {
	d.t.Helper()
	d.merge(due(at, items...)).wantSuccess()
}

// insert stores a row as an earlier release or a restore would: without an alarm.
func (d *timed) insert(value any) {
	d.t.Helper()
	text, _ := json.Marshal(value) // the rows pass only what JSON can hold
	d.exec("INSERT INTO {table} (identity, epoch, version, value) VALUES ('" + d.identity + "', 0, 1, '" + string(text) + "')")
}

// wantCart checks the stored value, and that its deadline has an alarm in time.
func (d *timed) wantCart(at int64, items ...string) {
	d.t.Helper()
	wantJSON(d.t, "the stored value", []byte(d.stored().value.String), due(at, items...))
	if alarm := d.agent.alarm(); at != 0 && (alarm == 0 || alarm > at*1000) {
		d.t.Fatalf("got the alarm %d, want one for the stored deadline %d", alarm, at*1000)
	}
}

func (d *timed) wantAlarm(at int64) {
	d.t.Helper()
	if got := d.agent.alarm(); got != at*1000 {
		d.t.Fatalf("got the alarm %d, want %d", got, at*1000)
	}
}

func (d *timed) wantSets(want int) {
	d.t.Helper()
	if got := len(d.agent.callsOf("alarm")); got != want {
		d.t.Fatalf("got %d requests to the agent, want %d", got, want)
	}
}

func (d *timed) wantWrites(want int64) {
	d.t.Helper()
	if got := d.stored().version; got != want {
		d.t.Fatalf("got %d writes, want %d", got, want)
	}
}

func (d *timed) link() *fakeLink { return d.agent.awaitLink(d.t, d.linkNumber) }

// callState makes a call of the agent for the session's key. Its value has the time in the reply.
func (d *timed) callState(op string) *hook {
	d.t.Helper()
	return d.callStateWith(frame{Op: op, Identity: d.identity}, func(reply frame) any {
		return map[string]int64{"next": earlier(reply.At, reply.JobsAt)}
	})
}

// key returns the session's key as the link has it.
func (d *timed) key() string {
	key, _ := url.PathUnescape(strings.TrimPrefix(d.identity, d.kind+"/")) // the rows' keys are valid
	return key
}

// callStateWith adds the session's key and epoch to a call of the agent, and makes it.
func (d *timed) callStateWith(f frame, valueOf func(reply frame) any) *hook {
	d.t.Helper()
	f.Key, f.Epoch = d.key(), d.epoch
	l := d.link()
	n, replies := l.call(f)
	results := make(chan result, 1)
	go func() {
		select {
		case reply := <-replies:
			value, _ := json.Marshal(valueOf(reply)) // it came as JSON
			results <- result{Value: value, Error: reply.Error}
		case <-l.closed:
			results <- result{Error: linkClosed}
		}
	}()
	return &hook{call: &call{d.t, f.Op, results}, stop: func() { l.send(frame{N: n, Op: "stop"}) }}
}

const linkClosed = "the link has closed"

// hook is a call of the agent. If that for an alarm fails, the alarm stays.
type hook struct {
	*call
	stop    func()
	succeed func(next int64)
}

func (d *timed) fire() *hook {
	succeed := d.agent.beginAlarm()
	h := d.callState("deadline")
	h.succeed = succeed
	return h
}

// finish waits for a response, and moves the alarm as the cluster would.
func (h *hook) finish() (next int64) {
	h.t.Helper()
	var response struct{ Next int64 }
	if err := json.Unmarshal(h.wantSuccess(), &response); err != nil {
		h.t.Fatal(err)
	}
	h.succeed(response.Next)
	return response.Next
}

func (h *hook) wantNext(at int64) {
	h.t.Helper()
	if got := h.finish(); got != at*1000 {
		h.t.Fatalf("the hook has responded with the time %d, want %d", got, at*1000)
	}
}

// fireNeedlessly checks that a hook only reports the next deadline.
func (d *timed) fireNeedlessly(next int64) {
	d.t.Helper()
	d.fire().wantNext(next)
	d.do("countCallbacks").wantValue(*d.callbacks)
}

// callback is a call of onDeadline, which runs until the row ends it.
type callback struct {
	hook          *hook
	session       *session
	index         int
	copiesHeaders bool
}

// expire fires the alarm, and returns while onDeadline runs with a value.
func (d *timed) expire(want any) *callback {
	d.t.Helper()
	h := d.fire()
	select {
	case r := <-h.result:
		d.t.Fatalf("the hook has ended with %s%s, want a call of onDeadline", r.Value, r.Error)
	case r := <-d.do("awaitCallback").result:
		wantJSON(d.t, "the value of onDeadline", r.Value, want)
	case <-time.After(proctest.Timeout):
		d.t.Fatal("timed out waiting for onDeadline")
	}
	*d.callbacks++
	return &callback{hook: h, session: d.session, index: *d.callbacks - 1}
}

func (c *callback) merge(change timedCart) *call { return c.call(change) }
func (c *callback) delete() *call                { return c.call(nil) }

func (c *callback) call(change any) *call {
	return c.session.start("inCallback", map[string]any{"index": c.index, "copiesHeaders": c.copiesHeaders, "change": change})
}

// end lets the callback return.
func (c *callback) end() *hook { return c.throw("") }

func (c *callback) throw(message string) *hook {
	c.session.t.Helper()
	c.session.start("endCallback", map[string]any{"index": c.index, "error": message}).wantSuccess()
	return c.hook
}

// deleteAndEnd does what the callback of a cart does.
func (c *callback) deleteAndEnd() {
	c.session.t.Helper()
	c.delete().wantSuccess()
	c.end().wantNext(0)
}

// letStart gives the calls that were started time to reach the library. With threads, nothing shows
// that they have. If they need longer, a row can only miss a bug.
func (s *session) letStart() {
	if s.is(batching) {
		s.awaitQueued()
	}
	time.Sleep(100 * time.Millisecond)
}

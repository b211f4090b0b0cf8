package state

import (
	"cmp"
	"crypto/rand"
	"database/sql"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"
)

// session is one State with its own pool and network, as in one instance of a service.
// Its calls have the headers in its fields.
type session struct {
	*subject
	*proxy
	t           testing.TB
	name, table string

	identity, epoch string
	headers         map[string]string // further ones, in lowercase
}

// target says how a subject opens a State.
type target struct {
	Port    int     `json:"port"`
	User    string  `json:"user"`
	Table   string  `json:"table"`
	Kind    string  `json:"kind"`
	Variant string  `json:"variant"`
	Options options `json:"options,omitempty"`
}

// options are those of a State, under their names in Node.js. A variant adds those that are functions.
type options map[string]any

type cart struct {
	Items []any `json:"items"`
}

func newTableName() string { return "t" + strings.ToLower(rand.Text()) }

// newSession returns a session for the key cart/1 under the epoch 1. Its State is not open yet.
func (s *subject) newSession(t testing.TB, table string) *session {
	return &session{subject: s, proxy: newProxy(t, s.database), t: t, name: rand.Text(), table: table, identity: "cart/1", epoch: "1"}
}

func (s *session) open(variant string) *call { return s.openAs(s.database.user, variant) }

func (s *session) openAs(user, variant string) *call {
	return s.openTarget(target{User: user, Variant: variant})
}

func (s *session) openWith(variant string, o options) *call {
	return s.openTarget(target{User: s.database.user, Variant: variant, Options: o})
}

func (s *session) openTarget(t target) *call {
	t.Port, t.Table = s.address.Port, s.table
	t.Kind = cmp.Or(t.Kind, "cart")
	return s.start("open", t)
}

// another returns a second instance on the same table.
func (s *session) another(variant string) *session {
	s.t.Helper()
	return s.anotherWith(variant, nil)
}

func (s *session) anotherWith(variant string, o options) *session {
	s.t.Helper()
	other := s.newSession(s.t, s.table)
	other.openWith(variant, o).wantSuccess()
	return other
}

// under returns the same State, for calls with another epoch.
func (s session) under(epoch any) *session {
	s.epoch = fmt.Sprint(epoch)
	return &s
}

// of returns the same State, for calls with another identity.
func (s session) of(identity string) *session {
	s.identity = identity
	return &s
}

// start starts one of the subject's actions.
func (s *session) start(action string, arg any) *call {
	headers := map[string]string{"berth-identity": s.identity, "berth-epoch": s.epoch}
	maps.Copy(headers, s.headers)
	return &call{s.t, action, s.send(order{Session: s.name, Action: action, Headers: headers, Arg: arg})}
}

func (s *session) get() *call             { return s.start("get", nil) }
func (s *session) add(item any) *call     { return s.start("add", item) }
func (s *session) do(action string) *call { return s.start(action, nil) }

// addAndHold starts to add an item, and returns while its write is in flight.
func (s *session) addAndHold(item string) (*call, *heldStatement) {
	s.t.Helper()
	held := s.holdWrite(item)
	c := s.add(item)
	held.await()
	return c, held
}

// holdWrite holds the next write of a value with an item. MariaDB gets values in hexadecimal.
func (s *session) holdWrite(item string) *heldStatement {
	quoted := `"` + item + `"`
	return s.hold(quoted + "|" + hex.EncodeToString([]byte(quoted)))
}

// awaitQueued returns when a subject without threads has queued the calls that were started earlier.
func (s *session) awaitQueued() { s.of("").get().wantError("TypeError") }

// exec runs a statement directly. {table} stands for the session's table.
func (s *session) exec(statement string) {
	s.t.Helper()
	if _, err := s.database.Exec(strings.ReplaceAll(statement, "{table}", s.table)); err != nil {
		s.t.Fatal(err)
	}
}

// countOf runs a query that returns one number. {table} stands for the session's table.
func (s *session) countOf(query string) (n int) {
	s.t.Helper()
	if err := s.database.QueryRow(strings.ReplaceAll(query, "{table}", s.table)).Scan(&n); err != nil {
		s.t.Fatal(err)
	}
	return n
}

// eventually waits for a condition, but not as long as MariaDB waits for a lock.
func (s *session) eventually(failure string, isMet func() bool) {
	s.t.Helper()
	for end := time.Now().Add(20 * time.Second); !isMet(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			s.t.Fatal(failure)
		}
	}
}

type row struct {
	epoch, version int64
	value          sql.NullString
}

// stored returns the row of the session's identity, which must need no escapes.
func (s *session) stored() (r row) {
	s.t.Helper()
	query := fmt.Sprintf("SELECT epoch, version, value FROM %s WHERE identity = '%s'", s.table, s.identity)
	if err := s.database.QueryRow(query).Scan(&r.epoch, &r.version, &r.value); err != nil {
		s.t.Fatal(err)
	}
	return r
}

func (s *session) wantStored(items ...any) {
	s.t.Helper()
	wantJSON(s.t, "the stored value", []byte(s.stored().value.String), cartOf(items))
}

// call is an action that a subject has started.
type call struct {
	t      testing.TB
	action string
	result <-chan result
}

func (c *call) wait() result {
	c.t.Helper()
	return receive(c.t, "the result of "+c.action, c.result)
}

func (c *call) wantSuccess() json.RawMessage {
	c.t.Helper()
	r := c.wait()
	if r.Error != "" {
		c.t.Fatalf("%s: got %s, want success", c.action, r.Error)
	}
	return r.Value
}

func (c *call) wantValue(want any) {
	c.t.Helper()
	wantJSON(c.t, c.action, c.wantSuccess(), want)
}

func (c *call) wantItems(items ...any) {
	c.t.Helper()
	c.wantValue(cartOf(items))
}

func (c *call) decode(into any) {
	c.t.Helper()
	if err := json.Unmarshal(c.wantSuccess(), into); err != nil {
		c.t.Fatal(err)
	}
}

func (c *call) wantError(pattern string) result {
	c.t.Helper()
	r := c.wait()
	if !regexp.MustCompile("^(?:" + pattern + ")").MatchString(r.Error) {
		c.t.Fatalf("%s: got the value %.200s and the error %q, want an error like %q", c.action, r.Value, r.Error, pattern)
	}
	return r
}

func cartOf(items []any) cart { return cart{append([]any{}, items...)} }

func wantJSON(t testing.TB, what string, got []byte, want any) {
	t.Helper()
	wantText, err := json.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	var gotValue, wantValue any
	_ = json.Unmarshal(got, &gotValue) // invalid JSON differs below
	_ = json.Unmarshal(wantText, &wantValue)
	if !reflect.DeepEqual(gotValue, wantValue) {
		t.Fatalf("%s: got %.200s, want %.200s", what, got, wantText)
	}
}

package state

import (
	"encoding/json"
	"fmt"
	"strings"
)

// shapeTraps check that a call gets a value in the shape of its release, and that no rollout or
// rollback changes what is stored.
var shapeTraps = []trap{
	{"steps", all, stepsRunOnce},
	{"step-is-stored-first", all, migrationIsStoredFirst("step-adds-link")},
	{"step-with-failed-write", all, stepWithFailedWrite},
	{"step-before-defaults", all, stepPrecedesDefaults},
	{"step-exceeds-size", all, stepExceedsSize},
	{"step-as-reducer", all, migrateFails("step-reducer", `{"items":[]}`, "TypeError: .*return nothing")},
	{"step-to-set", all, migrateFails("step-set", `{"items":[]}`, cannotStore)},
	{"steps-in-json-column", all, stepsInJSONColumn},
	{"steps-share-statements", grouping, stepsShareStatements},
	{"rollback", all, rollbackRefusesNewerRow},
	{"rollback-keeps-alarm", all, withDeadline(rollbackKeepsAlarm)},
	{"migrate-as-value", all, migrateIsValue},

	// A single function in place of the list.
	{"function-adds", all, functionAddsFields},
	{"function-is-stored-first", all, migrationIsStoredFirst("function-adds-link")},
	{"function-renames", all, migrateFails("function-renames", `{"goods":[1]}`, onlyAdds("goods"))},
	{"function-scales", all, migrateFails("function-scales", `{"items":[5]}`, onlyAdds(`items\[0\]`))},
	{"function-appends", all, migrateFails("function-appends", `{"items":[]}`, onlyAdds("items"))},

	// The fields of the initial value.
	{"new-field", all, newFieldGetsInitialValue},
	{"removed-field", all, fails("removeField", `TypeError: .*must not remove the field "items"`)},
}

const fromNewerRelease = "StateError: cart/1 is from a newer release"

func onlyAdds(field string) string {
	return `TypeError: migrate has changed or removed the field "` + field + `".*pass a list of steps`
}

// insertColumn adds the row of the session's identity. Neither may need escapes.
func (s *session) insertColumn(column string) {
	s.t.Helper()
	s.exec(fmt.Sprintf("INSERT INTO {table} VALUES ('%s', 1, 0, '%s')", s.identity, column))
}

func (s *session) wantColumn(want string) {
	s.t.Helper()
	if got := s.stored().value.String; got != want {
		s.t.Fatalf("got the stored value %.200s, want %s", got, want)
	}
}

func (s *session) wantVersion(want int64) {
	s.t.Helper()
	if got := s.stored().version; got != want {
		s.t.Fatalf("got %d writes, want %d", got, want)
	}
}

// Each step appends its name, so the items show how often it has run.
func stepsRunOnce(s *session) {
	s.add("a").wantItems("a")
	s.of("cart/idle").add("a").wantItems("a")

	s = s.another("one-step").under(2)
	s.do("refuse").wantError(".*sold out")
	s.wantColumn(`v1:{"items":["a","first"]}`)
	s.under(3).get().wantItems("a", "first")
	s.wantVersion(2)
	s.of("cart/new").get().wantItems() // the initial value has the new shape
	s.of("cart/new").add("b").wantItems("b")

	s = s.another("two-steps").under(4)
	s.add("b").wantItems("a", "first", "second", "b")
	s.wantColumn(`v2:{"items":["a","first","second","b"]}`)
	s.of("cart/idle").get().wantItems("a", "first", "second")
	s.of("cart/new").get().wantItems("b", "second")
}

// The variant adds a random link, which must stay the same once a read has returned it.
func migrationIsStoredFirst(variant string) func(*session) {
	return func(s *session) {
		s.insertColumn(`{"items":[],"link":null}`)
		s = s.another(variant)
		first := s.get().wantSuccess()
		if strings.Contains(string(first), "null") {
			s.t.Fatalf("got %s, want a link", first)
		}
		s.under(2).get().wantValue(first)
		s.wantVersion(1)
	}
}

// The write has only the step, and not the caller's change. Although it lands late, the step runs once.
func stepWithFailedWrite(s *session) {
	s.add("a").wantItems("a")
	s = s.another("one-step")
	held := s.holdWrite("first")
	failed := s.add("lost")
	held.await()
	s.cut()
	failed.wantNotStored(databaseFailed)
	held.deliverLate()
	s.awaitRecovery()
	s.get().wantItems("a", "first")
}

// The step would take the default for a converted value, and drop the goods.
func stepPrecedesDefaults(s *session) {
	s.insertColumn(`{"goods":["a"]}`)
	s.another("step-renames").get().wantItems("a")
}

func stepExceedsSize(s *session) {
	const longest = valueBytesMax - len(`{"items":[""]}`)
	s.start("addLarge", longest).wantValue(1)
	s.of("cart/2").start("addLarge", longest).wantValue(1)

	s = s.another("one-step")
	s.do("count").wantValue(2)
	s.under(2).do("count").wantValue(2)
	s.under(2).add("lost").wantError("(RangeError|ValueError): the value has")
	s.under(2).do("shorten").wantItems("first")
	s.of("cart/2").do("delete").wantSuccess()
}

// migrateFails checks that a wrong migrate fails the calls of a stored key, and leaves its row.
func migrateFails(variant, column, pattern string) func(*session) {
	return func(s *session) {
		s.insertColumn(column)
		s = s.another(variant)
		s.get().wantError(pattern)
		s.add("lost").wantError(pattern)
		s.wantVersion(0)
	}
}

// Each write would fail, so the release must not start.
func stepsInJSONColumn(s *session) {
	changes := []string{"ALTER value TYPE json USING NULL", "ALTER value TYPE jsonb USING NULL"}
	if !s.is(onPostgres) {
		changes = []string{"MODIFY value JSON"}
	}
	for _, change := range changes {
		s.exec("DELETE FROM {table}") // MySQL cannot convert the row with the table's ID
		s.exec("ALTER TABLE {table} " + change)
		s.newSession(s.t, s.table).open("one-step").wantError("TypeError: the steps of migrate need text")
	}
}

// A shared statement that took the values for JSON would fail, and each row would be repeated.
func stepsShareStatements(s *session) {
	s.addToAll("a", "1", "2").wantErrors()
	s = s.anotherWith("one-step", groupCommit).primed().under(2)
	s.audit()
	s.addToAll("b", "1", "2").wantErrors()
	s.wantCommits(1, 2) // the step, and then the change
}

func rollbackRefusesNewerRow(s *session) {
	const column = `v2:{"items":["a"]}`
	s.insertColumn(column)
	for _, variant := range []string{"", "function-adds-link", "one-step"} {
		older := s.another(variant)
		for _, action := range []string{"get", "touch", "delete"} {
			older.do(action).wantNotStored(fromNewerRelease)
		}
	}
	s.wantVersion(0)

	newer := s.another("two-steps").under(2)
	newer.get().wantItems("a")
	newer.do("delete").wantSuccess()
	s.under(3).get().wantItems() // an empty row has no shape
}

// The older release finds no deadline in the newer shape. If it responded, the alarm would end.
func rollbackKeepsAlarm(d *timed) {
	d.insertColumn(`v1:{"items":["a"],"at":null,"until":1}`)
	d.fire().wantError(".* is from a newer release")
	d.wantVersion(0)
}

func migrateIsValue(s *session) {
	for _, migrate := range []any{cart{}, []any{nil}, "step"} {
		s.openWith("", options{"migrate": migrate}).wantError("TypeError: migrate must be a list of functions")
	}
}

// Added fields stop no older release. Spaces, as from a column of jsonb, are no reason to write.
func functionAddsFields(s *session) {
	s.insertColumn(`{"items": [{"color": "blue"}, {}]}`)
	s.of("cart/2").insertColumn(`{"items": [{"color": "blue"}]}`)
	blue, red := map[string]any{"color": "blue"}, map[string]any{"color": "red"}

	newer := s.another("function-adds-colors")
	newer.get().wantItems(blue, red)
	newer.of("cart/2").get().wantItems(blue)
	newer.of("cart/2").wantVersion(0)
	s.under(2).get().wantItems(blue, red)
}

// A new field needs no write, and so blocks no rollback.
func newFieldGetsInitialValue(s *session) {
	s.insertColumn(`{"items":["a"],"coupon":null} `)
	s.of("cart/empty").insertColumn(`{ }`)

	newer := s.another("with-limit")
	newer.get().wantValue(json.RawMessage(`{"items":["a"],"limit":100,"coupon":null}`))
	newer.of("cart/empty").get().wantValue(json.RawMessage(`{"items":[],"limit":100,"coupon":"new"}`))
	newer.wantVersion(0)
	newer.add("b").wantSuccess()
	s.under(2).add("c").wantValue(json.RawMessage(`{"items":["a","b","c"],"limit":100,"coupon":null}`))
}

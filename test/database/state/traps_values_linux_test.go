package state

import (
	"encoding/json"
	"fmt"
	"math"
	"net/url"
	"strings"
)

// These rows check values, callers and arguments.

// texts checks that keys and values stay as they are, and that similar keys stay apart.
func texts(variant string) func(*session) {
	return func(s *session) {
		s = s.another(variant)
		keys := []string{"a", "A", "a ", "a/b", "a%2Fb", "a+b", "é", "😀", "😁", `'"\?%s$1{table}`, strings.Repeat("é", 256)}
		for _, key := range keys {
			s := s.of("cart/" + url.PathEscape(key))
			s.add(key).wantItems(key)
			s.do("touch").wantItems(key) // MariaDB must count a row whose value is the same
			s.under(2).get().wantItems(key)
		}

		const halfOfPair = `"\ud83d"`
		s.add("\x00\u2028").wantSuccess()
		s.add(json.RawMessage(halfOfPair)).wantSuccess()
		s.under(2).do("touch").wantItems("\x00\u2028", "\ufffd") // as Go decodes it
		if got := s.stored().value.String; !strings.Contains(got, halfOfPair) {
			s.t.Errorf("got the stored value %s, want it to contain %s", got, halfOfPair)
		}
	}
}

// As floats, these epochs are equal, and so are the versions.
func largeNumbers(s *session) {
	s.exec(fmt.Sprintf("INSERT INTO {table} VALUES ('cart/1', 1, %d, NULL)", int64(1<<62+1)))
	earlier, later := s.under(math.MaxInt64-1), s.another("").under(math.MaxInt64)
	earlier.add("a").wantItems("a")
	later.get().wantItems("a")
	earlier.add("lost").wantError(newerOwner)
	earlier.get().wantError(newerOwner)
	later.add("b").wantItems("a", "b")
	if got := s.stored(); got.epoch != math.MaxInt64 || got.version != 1<<62+3 {
		s.t.Errorf("got the row %v, want the largest epoch and the version 2^62+3", got)
	}
}

func foreignValue(s *session) {
	for i, value := range []string{`v:{"items":[]}`, "7", "null", ""} {
		s := s.of(fmt.Sprint("cart/", i))
		s.exec(fmt.Sprintf("INSERT INTO {table} VALUES ('%s', 1, 0, '%s')", s.identity, value))
		for _, action := range []string{"get", "touch", "delete"} {
			s.do(action).wantError("StateError: .*no JSON object or array")
		}
		if got := s.stored(); got.value.String != value || got.version != 0 {
			s.t.Errorf("got the row %v, want the value %q and no write", got, value)
		}
	}
}

func aliasedResult(s *session) {
	s.do("modifyResults").wantSuccess()
	s.add("a").wantItems([]string{"kept"}, "a")
	s.of("cart/2").get().wantItems() // the initial value is unchanged too
}

// Each change stores the user of its request, although another request has started the key's work.
func contextOfCaller(s *session) {
	write := s.holdWrite("ann")
	first := s.start("addUser", "ann")
	write.await()
	second := s.start("addUser", "bob")
	s.awaitQueued()
	write.deliver()
	first.wantItems("ann")
	second.wantItems("ann", "bob")
}

// The log gets the failure that no caller receives, and no other. All rows share that log.
func failureWithoutAwait(s *session) {
	s.of("cart/" + s.name).do("logOfFailures").wantValue([]string{"sold out"})
}

func wrongHeaders(s *session) {
	s.of("").under("").add("lost").wantError("TypeError: no Berth-Identity")
	s.under("").add("lost").wantError("TypeError: no Berth-Identity or Berth-Epoch")
	s.of("carts/1").add("lost").wantError("TypeError: .*is for the kind cart")
	s.of("cart/%ff").add("lost").wantError("TypeError: invalid Berth-Identity")
	for _, epoch := range []any{0, -1, "1e3", "1, 2", uint64(math.MaxInt64) + 1} {
		s.under(epoch).add("lost").wantError("TypeError: invalid Berth-Epoch")
	}
}

func wrongNames(s *session) {
	for _, kind := range []any{"", "cart/", "cart=/carts/{key}", 7} {
		s.start("openKind", kind).wantError("TypeError: invalid kind")
	}
	for _, table := range []any{"", "Carts", "1st", "a.b", `a"b`, "a\n", strings.Repeat("a", 64), 7} {
		s.start("openTable", table).wantError("TypeError: invalid table")
	}
	// Another kind or another table may share the pool.
	s.start("openKind", "room").wantSuccess()
	s.start("openTable", newTableName()).wantSuccess()
}

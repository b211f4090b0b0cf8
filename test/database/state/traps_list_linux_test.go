package state

import (
	"fmt"
	"strings"
)

// listTraps check list, which reads the table and leaves it as it is.
var listTraps = []trap{
	{"list-pages", all, listPages},
	{"list-order", all, listOrder("")},
	{"list-unusual-settings", threads | mysql2, listOrder("unusual-settings")},
	{"list-in-memory", pg | psycopg2 | asyncpg, listOrder("memory")},
	{"list-other-collation", onPostgres, listInOtherCollation},
	{"list-shapes", all, listShapes},
	{"list-after-close", batching, listAfterClose},
}

const pageRows = 64

func entry(key string, items ...any) []any { return []any{key, cartOf(items)} }

// The kind has exactly three pages, of which the second has only empty rows. Other kinds
// surround it, and so does the row with the table's ID.
func listPages(s *session) {
	var rows []string
	for _, identity := range []string{"car/1", "cart-old/1", "cart0/1", "carts/1"} {
		rows = append(rows, fmt.Sprintf(`('%s', 7, 0, '{}')`, identity))
	}
	var want []any
	for i := range 3 * pageRows {
		key, column := fmt.Sprintf("%03d", i), "NULL"
		if i/pageRows != 1 {
			column = fmt.Sprintf(`'{"items":[%d]}'`, i)
			want = append(want, entry(key, i))
		}
		rows = append(rows, fmt.Sprintf("('cart/%s', 7, 0, %s)", key, column))
	}
	s.do("list").wantValue([]any{})
	s.exec("INSERT INTO {table} VALUES " + strings.Join(rows, ", "))
	s.do("list").wantValue(want)
	s.wantCount("unchanged rows", len(rows), "SELECT count(*) FROM {table} WHERE epoch = 7 AND version = 0")
}

// In UTF-16, the last two keys have the opposite order.
func listOrder(variant string) func(*session) {
	return func(s *session) {
		s = s.another(variant)
		var want []any
		for _, key := range []string{"%", "B", "a", "a ", "a/b", "é", "\uff21", "😀"} {
			want = append(want, entry(key, key))
		}
		for _, i := range []int{7, 2, 5, 0, 3, 6, 1, 4} {
			key := want[i].([]any)[0].(string)
			s.of(identityOf(key)).add(key).wantItems(key)
		}
		s.of("cart/only-read").get().wantItems()
		s.do("list").wantValue(want)
	}
}

// A migration tool may omit the collation of the manual's table.
func listInOtherCollation(s *session) {
	s.exec(`ALTER TABLE {table} ALTER identity TYPE text COLLATE "und-x-icu"`)
	s.of("Cart/other").insertColumn(`{}`)
	listOrder("")(s)
}

func listShapes(s *session) {
	s.insertColumn(`{"items":["a"]}`)
	s.of("cart/2").insertColumn(`v1:{}`)
	s.another("one-step").do("list").wantValue([]any{entry("1", "a", "first"), entry("2")})
	s.wantVersion(0)
	s.do("list").wantNotStored("StateError: cart/2 is from a newer release")
}

func listAfterClose(s *session) {
	s.do("close").wantSuccess()
	s.do("list").wantError(isClosed)
}

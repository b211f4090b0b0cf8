package idlist_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"

	"github.com/berth/berth/cmd/internal/idlist"
)

// read returns the identities, and the errors and warnings with "!" or "?" before them.
func read(r io.Reader, literal bool) (got []string) {
	warn := func(text string) { got = append(got, "?"+text) }
	for id, err := range idlist.Read(r, idlist.Options{Literal: literal, Warn: warn}) {
		if err != nil {
			got = append(got, "!"+err.Error())
		} else {
			got = append(got, id.String())
		}
	}
	return got
}

// matches compares identities exactly, and messages by a part of their text.
func matches(got, want string) bool {
	if want[0] == '!' || want[0] == '?' {
		return got[0] == want[0] && strings.Contains(got, want[1:])
	}
	return got == want
}

func toUTF16(order binary.AppendByteOrder, s string) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(s)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

func TestRead(t *testing.T) {
	const row, table = "!looks like a row", "!berth's table"
	le := func(s string) string { return toUTF16(binary.LittleEndian, s) }
	for _, tt := range []struct {
		name, in string
		want     []string
	}{
		{"empty", "", nil},
		{"shortest", "a/1", []string{"a/1"}},
		{"line endings", "a/1\r\n\r\nx\ra/2\n \t\u00a0\n  a/3\t\ny", []string{"a/1", "!line 3: ", "a/2", "a/3", "!line 7: "}},
		{"joined files", "\ufeffa/1\n\ufeffa/2\ufeffa/3\n\ufeffa/4", []string{"a/1", "!byte-order mark", "a/4"}},
		{"free keys", "a/b c%\na/5\" disk\na/{x}|y\na/order pending\na/b  c", []string{"a/b c%", `a/5" disk`, "a/{x}|y", "a/order pending", "a/b  c"}},
		{"trailing space", "a/1 \n\"a/2 \" ", []string{"!ends with a space", "a/2 "}},
		{"long line", "a/" + strings.Repeat("x", 70000) + "\na/2", []string{"!line 1: it has more than 65536", "a/2"}},

		{"UTF-16", le("\ufeffa/é🙂\r\n"), []string{"a/é🙂"}},
		{"UTF-32", "\xff\xfe\x00\x00a\x00\x00\x00/\x00\x00\x001\x00\x00\x00", []string{"!UTF-32"}},
		{"UTF-16 without a mark", le("a/1\na/2"), []string{"!UTF-16 without a byte-order mark"}},
		{"U+FFFD in a key", "\"a/\ufffd\"\n{\"kind\":\"b\",\"key\":\"\ufffd\"}", []string{"a/\ufffd", "b/\ufffd"}},
		{"truncated UTF-16", le("\ufeffa/1\na/2") + "3", []string{"a/1", "!invalid UTF-16"}},
		{"unpaired surrogate", le("\ufeffa/1") + "\x00\xd8" + le("\na/2"), []string{"!invalid UTF-16", "a/2"}},
		{"UTF-16 appended", "a/1\n" + le("a/2"), []string{"a/1", "!line 2 has NUL bytes"}},
		{"Windows-1252", "a/caf\xe9\nid,x\na/caf\xe9,1\na/2,caf\xe9", []string{"!save the list as UTF-8", "!save the list as CSV UTF-8", "a/2"}},
		{"workbook", "PK\x03\x04\x14\x00\nxl/workbook.xml\n", []string{"!save it as CSV"}},

		{"quoted cells", "\"a/1,2\"\n\"a/5\"\" disk\"\n\"a/3\";;\n\"\"\n,,", []string{"a/1,2", `a/5" disk`, "a/3"}},
		{"open quote", "\"a/1\na/2", []string{"!invalid quoted cell", "a/2"}},
		{"JSON string", `"a/b\\c"`, []string{"!jq -r"}},
		{"Export-Csv", "#TYPE System.String\n\"Identity\"\n\"a/b\\\\c\"", []string{`a/b\\c`}},
		{"header", "owner,ID\nme,a/1\n,\n\"x,y\",\"a/2,3\",\nowner,ID\n", []string{"a/1", "a/2,3"}},
		{"kind and key", "sep=;\nid;Kind;Key\n7;a;1,5\n8;a;id\n9;a; 2\n9;a/b;c", []string{"a/1,5", "a/id", "!with a space", "!the kind has '/'"}},
		{"tabs", "note\tidentity\tx\n\ta/1\t\nn\ta/2", []string{"a/1", "a/2"}},
		{"unnamed first column", "\tkind\tkey\n0\ta\t1", []string{"a/1"}},
		{"unquoted comma", "identity,note\na/1,2,", []string{"!has 3 cells"}},
		{"spaced header", "kind, key\na, 1", []string{"a/1"}},
		{"ragged rows", "x,identity\n1,a/1,2\n1", []string{"!has 3 cells", "!has 1 cells"}},
		{"cell of two lines", "identity,note\na/1,\"this\nand/or that\"\nx,\na/2,\"open\na/3,", []string{"a/1", "!line 4: ", "!line 5: invalid CSV row, which ends on line 6"}},
		{"no header", "a/1,x\na/2;x\na/3\tx\n\"a/4\",\"x\"\na/5,\na/6  x  y", []string{row, row, row, row, row, row}},
		{"no header, two lines", "a/1,\"x\nb/y\"\n\"a/2\",\"x\nb/y\"", []string{row, row}},
		{"unknown header", "Q1/2026\nname,owner\na/1,me", []string{"Q1/2026", "!a CSV header must name", row}},
		{"title", "Q1/2026\nid,owner\na/1,me", []string{"Q1/2026", "?line 2: this is a CSV header", "a/1"}},
		{"commas in a plain list", "a/1\na/Doe, J\na/x;y", []string{"a/1", "?line 2: ", "a/Doe, J", "a/x;y"}},
		{"rows in a plain list", "a/1\na/2,settled\na/3,m\na/4\na/5,a/6\na/7\na/8,", []string{"a/1", row, row, "a/4", row, "a/7", row}},

		{"tables", `a/0
IDENTITY  PHASE    MEMBER  ADDRESS          EPOCH  OUTCOME
a/1       settled  host-3  127.0.0.1:35711  57344  placed
a/b c     settled, stopping  host-3  127.0.0.1:35711  57344  rendezvous
a/1 pending host-3 127.0.0.1:35711 57344 rendezvous
a/1       absent
a/1  2026-01-02 03:04:05  unblocked  me@here  -
a/1  was not blocked
a/1 → host-3 (127.0.0.1:35711)  settled  epoch 57344`, []string{"a/0", table, table, table, table, table, table, table, table}},
		{"first column", "IDENTITY\na/1", []string{"a/1"}},

		{"jsonl", `{"placement":{"kind":"a","key":"1, \u0026 "},"read":{"index":"3"}}
{"type":"SETTLED","kind":"a","key":"2"}
{"block":{"kind":"a","key":"3"}}
{"error":{"reason":"NOT_PLACED","metadata":{"kind":"a","key":"4"}}}
{"Identity":"a/\ufffd"}
{"kind":{"name":"a"}}
{"kind":"a","key":6}
{"kind":"a","key":"\ud800"}
{"kind":"a","ke`, []string{"a/1, & ", "a/2", "a/3", "a/4", "a/\ufffd", "!names no identity", "!a key is a string", "!not valid UTF-8", "!invalid JSON"}},
		{"JSON document", "{\n \"kinds\": [\n  \"a/b\"\n ]\n}", []string{"!use -o jsonl"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if got := read(strings.NewReader(tt.in), false); !slices.EqualFunc(got, tt.want, matches) {
				t.Errorf("got  %q\nwant %q", got, tt.want)
			}
		})
	}
}

func TestRead_Literal(t *testing.T) {
	got := read(strings.NewReader("\ufeffa/1,x\r\n \na/2  absent\na/3 \nidentity\n\"a/4\""), true)
	if want := []string{"a/1,x", "a/2  absent", "a/3 ", "!line 5: ", "!line 6: "}; !slices.EqualFunc(got, want, matches) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

// The part of a line before a read error may be the start of another identity.
func TestRead_InputFails(t *testing.T) {
	broken := errors.New("input/output error")
	for in, want := range map[string]string{
		"a/4":                    "[]",
		"a/41\na/4":              "[a/41]",
		"id,x\na/41,\na/4,\"x\n": "[a/41]",
		toUTF16(binary.BigEndian, "\ufeffa/41\na/4"): "[a/41]",
	} {
		var got []string
		var errs []error
		for id, err := range idlist.Read(io.MultiReader(strings.NewReader(in), iotest.ErrReader(broken)), idlist.Options{}) {
			if err != nil {
				errs = append(errs, err)
			} else {
				got = append(got, id.String())
			}
		}
		if fmt.Sprint(got) != want || len(errs) != 1 || errs[0] != broken {
			t.Errorf("%q: %q and %v, want %s and the read error", in, got, errs, want)
		}
	}
}

// forbiddenReader fails the test if it is read.
type forbiddenReader struct{ t *testing.T }

func (r forbiddenReader) Read([]byte) (int, error) {
	r.t.Error("the reader waits for more input")
	return 0, io.EOF
}

func TestRead_DoesNotReadAhead(t *testing.T) {
	for _, in := range []string{"a/1\n", "a/1\r", "id,x\n\"a/1\",\"\n\"\n", toUTF16(binary.LittleEndian, "\ufeffa/1\r\n")} {
		for id, err := range idlist.Read(io.MultiReader(strings.NewReader(in), forbiddenReader{t}), idlist.Options{}) {
			if id.String() != "a/1" || err != nil {
				t.Errorf("%q: got %v, %v; want a/1", in, id, err)
			}
			break
		}
	}
}

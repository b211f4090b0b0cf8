package idlist_test

import (
	"encoding/binary"
	"encoding/csv"
	"encoding/json"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/berth/berth/cmd/internal/idlist"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/placement"
)

type generator struct{ *rand.Rand }

// forSeeds runs a property with 300 seeds.
func forSeeds(t *testing.T, property func(g generator)) {
	for seed := range uint64(300) {
		property(generator{rand.New(rand.NewPCG(seed, 0))})
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

func (g generator) pick(s ...string) string { return s[g.IntN(len(s))] }

// identities returns identities with ordinary characters, and extra ones, in their keys.
func (g generator) identities(extra ...string) (ids []string) {
	parts := append([]string{"7", "id", "é", "🙂", "\u0d0a", "/", `"`, `\`, "'", "{", "#", "a b", "\u202e"}, extra...)
	for range 1 + g.IntN(8) {
		id := g.pick("cart/", "id/", "0.x/")
		for range 1 + g.IntN(5) {
			id += g.pick(parts...)
		}
		ids = append(ids, id)
	}
	return ids
}

// awkward are the parts of keys that a plain line cannot always carry.
var awkward = []string{",", ";", " ", "  absent"}

// save encodes text with a random line ending, encoding and size of reads.
func (g generator) save(text string) io.Reader {
	if g.IntN(2) == 0 {
		text = strings.TrimSuffix(text, "\n")
	}
	text = strings.ReplaceAll(g.pick("", "\n", "  \n")+text, "\n", g.pick("\n", "\r\n", "\r"))
	marked := "\ufeff" + text
	text = g.pick(text, marked, toUTF16(binary.LittleEndian, marked), toUTF16(binary.BigEndian, marked))
	if g.IntN(2) == 0 {
		return iotest.OneByteReader(strings.NewReader(text))
	}
	return strings.NewReader(text)
}

func (g generator) csv(rows [][]string) string {
	var b strings.Builder
	w := csv.NewWriter(&b)
	w.Comma = rune(g.pick(",", ";", "\t")[0])
	_ = w.WriteAll(rows) // A Builder does not fail.
	return b.String()
}

func wantIdentities(t *testing.T, g generator, text string, literal bool, want []string) {
	t.Helper()
	got := slices.DeleteFunc(read(g.save(text), literal), func(s string) bool { return s[0] == '?' })
	if !slices.Equal(got, want) {
		t.Errorf("%s\ngot  %q\nwant %q", text, got, want)
	}
}

func TestProperty_Plain(t *testing.T) {
	forSeeds(t, func(g generator) {
		ids := append(g.identities(), g.identities("a,b", "a;b", "a  b")...)
		wantIdentities(t, g, strings.Join(ids, "\n")+"\n", false, ids)
	})
}

func TestProperty_Literal(t *testing.T) {
	forSeeds(t, func(g generator) {
		ids := g.identities(awkward...)
		wantIdentities(t, g, strings.Join(ids, "\n")+"\n", true, ids)
	})
}

func TestProperty_CSV(t *testing.T) {
	forSeeds(t, func(g generator) {
		ids := g.identities("a,b", "a;b", "a  absent")
		whole, split := [][]string{{"note", g.pick("Identity", "id")}}, [][]string{{"key", "note", "KIND"}}
		for _, id := range ids {
			kind, key, _ := strings.Cut(id, "/")
			note := g.pick("", "n/a", "one\nand/or\n\n\"two\"")
			whole, split = append(whole, []string{note, id}), append(split, []string{key, note, kind})
		}
		wantIdentities(t, g, g.csv(whole), false, ids)
		wantIdentities(t, g, g.csv(split), false, ids)
	})
}

func TestProperty_JSONL(t *testing.T) {
	forSeeds(t, func(g generator) {
		ids := g.identities(awkward...)
		var b strings.Builder
		for _, id := range ids {
			kind, key, _ := strings.Cut(id, "/")
			_ = json.NewEncoder(&b).Encode(map[string]any{"placement": map[string]string{"kind": kind, "key": key}})
		}
		wantIdentities(t, g, b.String(), false, ids)
	})
}

// No row of berth's table, or of a CSV file without a header, becomes an identity.
func TestProperty_RowsAreRejected(t *testing.T) {
	forSeeds(t, func(g generator) {
		var rows [][]string
		for _, id := range g.identities(awkward...) {
			rows = append(rows, []string{id, g.pick("settled", "pending"), "host-1", "127.0.0.1:1", "4096"})
		}
		var table strings.Builder
		_ = (&output.Printer{Out: &table}).Table(func(r *output.Rows) {
			for _, row := range rows {
				r.Row(row[0], row[1], row[2], row[3], row[4])
			}
		})
		for i, row := range rows {
			rows[i] = []string{row[0], g.pick("alice", "7", "x y")}
		}
		for _, text := range []string{table.String(), g.csv(rows)} {
			got := read(g.save(text), false)
			if len(got) == 0 || slices.ContainsFunc(got, func(s string) bool { return s[0] != '!' }) {
				t.Errorf("%s\ngot %q, want only errors", text, got)
			}
		}
	})
}

// Arbitrary input gives valid identities or errors, and no panic.
func TestProperty_Garbage(t *testing.T) {
	forSeeds(t, func(g generator) {
		for range 10 {
			var text string
			for range g.IntN(30) {
				text += g.pick("a/1", "id", "kind", "key", ",", ";", "\t", " ", `"`, "\n", "\r", "{", "}", "\x00", "\xff\xfe", "\ufeff")
			}
			for id, err := range idlist.Read(strings.NewReader(text), idlist.Options{}) {
				if err == nil && id.Validate() != nil || err != nil && id != (placement.Identity{}) {
					t.Errorf("%q gives %q, %v; want a valid identity or only an error", text, id, err)
				}
			}
		}
	})
}

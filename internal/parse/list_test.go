package parse_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/berth/berth/internal/parse"
)

func TestParseList(t *testing.T) {
	for in, want := range map[string][]string{
		"": nil, "a": {"a"}, "a,b,": {"a", "b"}, " a , b ,, c d": {"a", "b", "c d"},
		"a,\r\nb\nc\n": {"a", "b", "c"}, `a, "b,c"`: {"a", "b,c"},
	} {
		if got, err := parse.List(in); !slices.Equal(got, want) || err != nil {
			t.Errorf("List(%q) = %q, %v, want %q", in, got, err, want)
		}
	}
	for _, in := range []string{",", " ", " , \n", `a,"b`} {
		if got, err := parse.List(in); err == nil {
			t.Errorf("List(%q) = %q, want an error", in, got)
		}
	}
}

func TestParseAddress(t *testing.T) {
	for _, tt := range []struct {
		in, want string
		secure   bool
	}{
		{"", "", false}, {" a:1 ", "a:1", false}, {":7420", ":7420", false}, {"https:1", "https:1", false},
		{"http://a:1", "a:1", false}, {"HTTPS://A:1/", "A:1", true}, {"https://[::1]:1", "[::1]:1", true},
	} {
		if got, secure, err := parse.Address(tt.in); got != tt.want || secure != tt.secure || err != nil {
			t.Errorf("Address(%q) = %q, %t, %v, want %q, %t", tt.in, got, secure, err, tt.want, tt.secure)
		}
	}
	for _, in := range []string{"http://", "grpcs://a:1", "http://a:1/v1", "http://u:p@a:1", "http://https://a:1"} {
		if got, _, err := parse.Address(in); err == nil {
			t.Errorf("Address(%q) = %q, want an error", in, got)
		}
	}
}

// mixCase changes the case of random letters.
func mixCase(r *rand.Rand, s string) string {
	return strings.Map(func(c rune) rune {
		if r.IntN(2) == 0 {
			return unicode.ToUpper(c)
		}
		return c
	}, s)
}

// However a list of addresses is typed, it gives the same addresses, and no https:// is lost.
func TestAddressList_Spellings(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 3))
	pick := func(s ...string) string { return s[r.IntN(len(s))] }
	for range 2000 {
		var in string
		var want, got []string
		for range 1 + r.IntN(5) {
			address := fmt.Sprintf("%s:%d", pick("s1.berth", "10.0.0.7", "[::1]", "https"), r.IntN(65536))
			scheme, text := pick("", "http", "https"), address
			if scheme != "" {
				text = mixCase(r, scheme) + "://" + address + pick("", "/")
			}
			in += pick("", " ", "\t") + text + pick(",", " ,", ",,", "\n", ",\r\n")
			want = append(want, fmt.Sprint(address, scheme == "https"))
		}
		items, err := parse.List(in)
		for _, item := range items {
			address, secure, err := parse.Address(item)
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, fmt.Sprint(address, secure))
		}
		if !slices.Equal(got, want) || err != nil {
			t.Fatalf("%q gives %q, %v, want %q", in, got, err, want)
		}
	}
}

func TestEnum_Spellings(t *testing.T) {
	r := rand.New(rand.NewPCG(4, 4))
	names := []string{"json", "jsonl", "least-loaded", "random-by-index", "protoactor-go/1"}
	for range 1000 {
		want := names[r.IntN(len(names))]
		in := mixCase(r, strings.Replace(want, "-", "_", r.IntN(3))) + strings.Repeat(" ", r.IntN(2))
		if got, _ := parse.Enum(in, names...); got != want {
			t.Fatalf("Enum(%q) = %q, want %q", in, got, want)
		}
		if got, ok := parse.Enum(in+"x", names...); ok {
			t.Fatalf("Enum(%q) = %q, want no match", in+"x", got)
		}
	}
}

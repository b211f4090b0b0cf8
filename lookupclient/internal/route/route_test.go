package route

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/placement"
)

func FuzzRoute(f *testing.F) {
	for _, key := range []string{"42", ".", "..", "/", "a/b", " a,b ", "%2F", "100%", "1;epoch=2", "ü\u2028", "+?#;\"", strings.Repeat("é", 256)} {
		f.Add(key, uint64(1<<64-1))
	}
	f.Fuzz(func(t *testing.T, key string, epoch uint64) {
		id := placement.Identity{Kind: "cart", Key: key}
		scope := Route{Chain: "5.7", Turns: "9.x.11"}.Enter(t.Context())
		header, attempt := new(Buffer).Encode(&scope, id, placement.Epoch(epoch), Outgoing{3, "a;b, c", time.Unix(1, 0), true, true, newKey([]byte("secret"))})
		if strings.ContainsFunc(header, func(r rune) bool { return r <= ' ' || r > '~' }) {
			t.Errorf("%q is encoded as %q, want printable ASCII without spaces", key, header)
		}
		got, err := Parse([]string{header})
		if id.Validate() != nil || epoch == 0 {
			if !errors.Is(err, ErrInvalid) {
				t.Errorf("%s: %v, want ErrInvalid", header, err)
			}
		} else if want := (Route{id, placement.Epoch(epoch), attempt, 3, "5.7", "9.11", "a;b, c", true, time.Millisecond, true, true}); err != nil || got != want {
			t.Errorf("%s: %+v, %v; want %+v", header, got, err, want)
		}
	})
}

package cli

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestReadLines_DropsPartialLineOnError(t *testing.T) {
	lines := make(chan inputLine, 8)
	broken := errors.New("input/output error")
	readLines(t.Context(), io.MultiReader(strings.NewReader("cart/41\ncart/4"), iotest.ErrReader(broken)), false, lines)
	var got []string
	for l := range lines {
		if l.fatal {
			if !errors.Is(l.err, broken) {
				t.Errorf("got %v, want the read error", l.err)
			}
			continue
		}
		got = append(got, l.id.String())
	}
	if strings.Join(got, " ") != "cart/41" {
		t.Errorf("identities = %q, want only cart/41", got)
	}
}

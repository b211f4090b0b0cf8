package safetext_test

import (
	"testing"

	"github.com/berth/berth/internal/safetext"
)

func TestLine(t *testing.T) {
	for in, want := range map[string]string{
		"":                     "",
		"cart/a b":             "cart/a b",
		"é 日本 שלום 🙂\u00a0":    "é 日本 שלום 🙂\u00a0",
		"a\tb\r\n":             "a�b��",
		"\x1b[2J\x7f\u009b":    "�[2J��",
		"\u202e\u2066\u200f":   "���",
		"a\u2028b\u2029\ufeff": "a�b��",
		"a\xffb":               "a�b",
	} {
		if got := safetext.Line(in); got != want {
			t.Errorf("Line(%q) = %q, want %q", in, got, want)
		}
	}
}

func TestLayoutIsNotGarbled(t *testing.T) {
	if got, want := safetext.Lines("Did you mean this?\n\ta\tb"), "Did you mean this?\n  a�b"; got != want {
		t.Errorf("Lines = %q, want %q", got, want)
	}
	if got, want := safetext.Message("a\nb\x1b"), "a; b�"; got != want {
		t.Errorf("Message = %q, want %q", got, want)
	}
}

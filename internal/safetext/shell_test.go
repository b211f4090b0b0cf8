package safetext_test

import (
	"encoding/json"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/internal/safetext"
)

func TestShell(t *testing.T) {
	for in, want := range map[string]string{
		"cart/42": "cart/42", "cart/-x": "cart/-x", "a=b": "a=b", "": "''", "=ls": "'=ls'", "~": "'~'",
		"cart/a&b": "'cart/a&b'", "it's": `'it'\''s'`, "a\nb": `'a'$'\n''b'`,
		"a\u202eb": `'a'"$(printf '\342\200\256')"'b'`,
	} {
		if got := safetext.Shell(in); got != want {
			t.Errorf("Shell(%q) = %s, want %s", in, got, want)
		}
	}
}

// randomTexts returns strings of ASCII punctuation and of characters that are not graphic.
func randomTexts(n int) []string {
	r := rand.New(rand.NewPCG(1, 1))
	chars := []rune("a7é🙂 !\"#$%&'()*+,-./:;<=>?@[\\]^_`{|}~\t\x1b\x7f\u009b\u202e\u200d\ufffd\U000e0041")
	texts := make([]string, n)
	for i := range texts {
		for range r.IntN(6) {
			texts[i] += string(chars[r.IntN(len(chars))])
		}
	}
	return texts
}

func TestShell_RoundTrip(t *testing.T) {
	want := append(randomTexts(300), "a\xffb")
	script := `printf '%s\n'`
	for _, s := range want {
		script += " " + safetext.Shell(s)
	}
	if safetext.Line(script) != script {
		t.Fatalf("the quoted words are not safe to show: %q", script)
	}
	sh := exec.Command("sh", "-c", script)
	sh.Dir = t.TempDir()
	out, err := sh.Output()
	if got := strings.Split(strings.TrimSuffix(string(out), "\n"), "\n"); !slices.Equal(got, want) || err != nil {
		t.Errorf("the shell read %q, %v, want %q", got, err, want)
	}
}

func TestJSON_RoundTrip(t *testing.T) {
	want := randomTexts(300)
	encoded, err := json.MarshalIndent(want, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	safe := safetext.JSON(string(encoded))
	if safetext.Lines(safe) != safe {
		t.Errorf("not safe to show: %q", safe)
	}
	var got []string
	if err := json.Unmarshal([]byte(safe), &got); !slices.Equal(got, want) || err != nil {
		t.Errorf("decoded %q, %v, want %q", got, err, want)
	}
}

package safetext

import (
	"fmt"
	"regexp"
	"strings"
)

// plainWord matches the words that sh, bash and zsh leave alone. zsh expands a leading "=".
var plainWord = regexp.MustCompile(`^[\w@%+:,./-][\w@%+:,./=-]*$`)

// Shell quotes s as one word of a POSIX shell command, if it needs quotes. It spells out the
// characters that [Line] replaces, so the word is safe to show and still evaluates to s.
func Shell(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	var b strings.Builder
	b.WriteByte('\'')
	for _, char := range strings.Split(s, "") {
		switch {
		case char == "'":
			b.WriteString(`'\''`)
		case char == "\n":
			// A command substitution would drop it. Older versions of dash lack this form.
			b.WriteString(`'$'\n''`)
		case Line(char) != char:
			b.WriteString(`'"$(printf '`)
			for _, c := range []byte(char) {
				fmt.Fprintf(&b, `\%03o`, c)
			}
			b.WriteString(`')"'`)
		default:
			b.WriteString(char)
		}
	}
	b.WriteByte('\'')
	return b.String()
}

// Package safetext makes text from other people safe to show in a terminal or a log.
//
// A key, a holder's name or a reason can contain characters that move the cursor, start a new line
// or reverse the direction of the text. Tables, error messages and logs replace those characters.
// JSON output does not use this package, because programs need the exact value.
package safetext

import (
	"strings"
	"unicode"
)

// Line returns s with U+FFFD in place of each character that is not graphic and each byte that is
// not valid UTF-8. That includes tabs, line breaks, escape and the bidirectional controls.
func Line(s string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsGraphic(r) {
			return unicode.ReplacementChar
		}
		return r
	}, s)
}

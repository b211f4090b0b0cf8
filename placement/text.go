package placement

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// ReasonBytesMax is the maximum length of a human-readable reason, in bytes.
const ReasonBytesMax = 255

// ValidateText returns an error unless text is at most limit bytes of UTF-8 without control
// characters. The empty string is valid.
func ValidateText(text string, limit int) error {
	if len(text) > limit {
		return fmt.Errorf("%d bytes, at most %d are allowed", len(text), limit)
	}
	if !utf8.ValidString(text) {
		return fmt.Errorf("%s is not valid UTF-8", quoted(text))
	}
	if strings.ContainsFunc(text, unicode.IsControl) {
		return fmt.Errorf("%s has a control character", quoted(text))
	}
	return nil
}

// FitText converts arbitrary bytes to a string that [ValidateText] accepts. It replaces control
// characters with spaces and invalid UTF-8 with U+FFFD, and truncates at a character boundary.
//
// The state machine stores the result in the reason of a crash-loop block, so its output must not
// change between versions.
func FitText(text string, limit int) string {
	text = text[:min(len(text), 4*limit)] // bounds the work on long input
	text = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(text, "\uFFFD"))
	for len(text) > limit {
		_, n := utf8.DecodeLastRuneInString(text)
		text = text[:len(text)-n]
	}
	return text
}

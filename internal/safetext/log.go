package safetext

import (
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf16"
)

// Lines is [Line] for text of several lines: it keeps line feeds, and indents with spaces for tabs.
func Lines(s string) string {
	lines := strings.Split(s, "\n")
	for i, line := range lines {
		text := strings.TrimLeft(line, "\t")
		lines[i] = strings.Repeat("  ", len(line)-len(text)) + Line(text)
	}
	return strings.Join(lines, "\n")
}

// Message is [Line] for the message of an error. It puts "; " between the lines of [errors.Join].
func Message(s string) string { return Line(strings.ReplaceAll(s, "\n", "; ")) }

// JSON escapes the characters in encoded JSON that [Line] replaces and that encoders write
// unescaped, such as U+202E. The result decodes to the same value.
func JSON(encoded string) string {
	var b strings.Builder
	for _, r := range encoded {
		if r < ' ' || unicode.IsGraphic(r) { // Below U+0020, only white space between tokens is left.
			b.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	return b.String()
}

// Writer filters a log. Each write must consist of complete records.
type Writer struct {
	Out io.Writer
	// Filter is [Lines] for a text log and [JSON] for a JSON log.
	Filter func(string) string
}

// Write writes the filtered records to Out.
func (w Writer) Write(p []byte) (int, error) {
	if _, err := io.WriteString(w.Out, w.Filter(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}

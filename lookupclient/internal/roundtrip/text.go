package roundtrip

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"unicode/utf8"
)

// checkStrings returns an error if encoding v has altered a string. text is the JSON of v. encoding/json
// silently replaces bytes that are not valid UTF-8 with U+FFFD.
//
// That character can also be genuine, so checkStrings encodes v again, strictly, to tell the two cases apart.
// It does so only if text contains U+FFFD, because the strict encoder also rejects raw JSON with half of a
// surrogate pair, which is stored unchanged.
func checkStrings(v any, text []byte) error {
	if !bytes.Contains(text, []byte(string(utf8.RuneError))) {
		return nil
	}
	if _, err := jsonv2.Marshal(v, json.DefaultOptionsV1(), jsontext.AllowInvalidUTF8(false)); err != nil {
		return fmt.Errorf("JSON would alter a string that is not UTF-8; use []byte or strings.ToValidUTF8: %w", err)
	}
	return nil
}

// countReplacements returns how often some JSON has the character U+FFFD, with or without an escape.
func countReplacements(text []byte) int {
	return bytes.Count(text, []byte(string(utf8.RuneError))) + bytes.Count(bytes.ToLower(text), []byte(`\ufffd`))
}

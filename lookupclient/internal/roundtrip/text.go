package roundtrip

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"unicode/utf8"
)

// CheckStrings returns an error if encoding v has altered a string. text is the JSON of v. encoding/json
// silently replaces bytes that are not valid UTF-8 with U+FFFD.
//
// That character can also be genuine, so CheckStrings encodes v again, strictly, to tell the two cases apart.
// It does so only if text contains U+FFFD, because the strict encoder also rejects raw JSON with half of a
// surrogate pair, which is stored unchanged.
func CheckStrings(v any, text []byte) error {
	if !bytes.Contains(text, []byte(string(utf8.RuneError))) {
		return nil
	}
	if _, err := jsonv2.Marshal(v, json.DefaultOptionsV1(), jsontext.AllowInvalidUTF8(false)); err != nil {
		return fmt.Errorf("JSON would alter a string that is not UTF-8; use []byte or strings.ToValidUTF8: %w", err)
	}
	return nil
}

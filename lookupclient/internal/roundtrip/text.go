package roundtrip

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"unicode/utf8"
)

// CheckStrings fails if text, the JSON of v, has U+FFFD in place of bytes that are not UTF-8.
//
// It encodes strictly only if text has that character. That would also reject raw JSON with half of a
// surrogate pair, which is stored as it is.
func CheckStrings(v any, text []byte) error {
	if !bytes.Contains(text, []byte(string(utf8.RuneError))) {
		return nil
	}
	if _, err := jsonv2.Marshal(v, json.DefaultOptionsV1(), jsontext.AllowInvalidUTF8(false)); err != nil {
		return fmt.Errorf("JSON would alter a string that is not UTF-8; use []byte or strings.ToValidUTF8: %w", err)
	}
	return nil
}

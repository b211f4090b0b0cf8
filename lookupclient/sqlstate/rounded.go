package sqlstate

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/berth/berth/lookupclient/internal/roundtrip"
)

// This file rejects a value with an integer that JSON rounds, because it decodes each number in an interface
// as a float64. That shows if the decoded value is encoded again, which is needed only if the text has a long number.

// longIntegerDigits is the length of 2^53+1, the first integer that is no float64.
const longIntegerDigits = 16

// checkUnrounded returns ErrValue if decoded, which comes from text, has another integer than text.
func checkUnrounded[T any](text string, decoded T) error {
	if roundtrip.IsPlainData[T]() || !hasLongDigits(text) {
		return nil
	}
	b, err := json.Marshal(&decoded)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrValue, err)
	}
	if again := string(b); again != text && hasRounded(longIntegers(text), longIntegers(again)) {
		return fmt.Errorf("%w: JSON would round a large integer in an interface; use a field of type int64, or a string", ErrValue)
	}
	return nil
}

// hasLongDigits reports whether text may have a long integer. It ignores fractions, which are often as long.
func hasLongDigits(text string) bool {
	digits := 0
	for i := range len(text) {
		if text[i] < '0' || text[i] > '9' {
			digits = 0
			continue
		}
		digits++
		if digits == longIntegerDigits && !strings.HasSuffix(text[:i+1-digits], ".") {
			return true
		}
	}
	return false
}

// longIntegers counts each long integer of a JSON text.
func longIntegers(text string) map[string]int {
	counts := map[string]int{}
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	for {
		token, err := decoder.Token()
		if err != nil {
			return counts
		}
		if n, _ := token.(json.Number); len(n) >= longIntegerDigits && !strings.ContainsAny(string(n), ".eE") {
			counts[string(n)]++
		}
	}
}

// hasRounded reports whether an integer has become its nearest float64. One that has only disappeared does
// not count, because UnmarshalJSON may remove data on purpose.
func hasRounded(before, after map[string]int) bool {
	for integer, count := range before {
		nearest, _ := strconv.ParseFloat(integer, 64)
		rounded := strconv.FormatFloat(nearest, 'f', -1, 64)
		hasExponent := math.Abs(nearest) >= 1e21 // JSON encodes it so, and longIntegers skips it
		if after[integer] < count && (hasExponent || after[rounded] > before[rounded]) {
			return true
		}
	}
	return false
}

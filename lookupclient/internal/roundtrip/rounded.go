package roundtrip

import (
	"encoding/json"
	"errors"
	"math"
	"strconv"
	"strings"
)

// This file rejects a value or arguments in which decoding would round an integer.
//
// If the target of a number is an interface, as in a map[string]any, encoding/json decodes the number as a
// float64. An integer above 2^53 may then change. To notice that, the decoded value is encoded again, and the
// integers of both texts are compared. That is costly, so it happens only if the text contains a long number.

// longIntegerDigits is the number of digits of 2^53+1, the smallest positive integer that a float64 cannot
// hold.
const longIntegerDigits = 16

// CheckUnrounded returns an error if decoding has rounded an integer. decoded points to the result of decoding
// text.
func CheckUnrounded(text string, decoded any) error {
	if !hasLongDigits(text) {
		return nil
	}
	b, err := json.Marshal(decoded)
	if err != nil {
		return err
	}
	if again := string(b); again != text && hasRounded(longIntegers(text), longIntegers(again)) {
		return errors.New("JSON would round a large integer in an interface or a float; use a field of type int64, or a string")
	}
	return nil
}

// hasLongDigits reports whether text may contain an integer of at least longIntegerDigits digits. It ignores
// the digits after a decimal point, because ordinary floats often have that many.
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

// longIntegers returns how often each integer of at least longIntegerDigits characters occurs in a JSON text.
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

// hasRounded compares two results of longIntegers, and reports whether an integer has been replaced by its
// nearest float64. An integer that has merely disappeared does not count, because an UnmarshalJSON method may
// remove data on purpose.
func hasRounded(before, after map[string]int) bool {
	for integer, count := range before {
		nearest, _ := strconv.ParseFloat(integer, 64)
		rounded := strconv.FormatFloat(nearest, 'f', -1, 64)
		// JSON encodes a float64 from 1e21 on with an exponent. longIntegers skips such a number, so after
		// lacks it.
		hasExponent := math.Abs(nearest) >= 1e21
		if after[integer] < count && (hasExponent || after[rounded] > before[rounded]) {
			return true
		}
	}
	return false
}

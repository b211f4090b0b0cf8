// Package jsonscan measures JSON without parsing it. Unlike encoding/json, it has no limit on nesting.
package jsonscan

// Value returns the length of the JSON value with which text begins, and how many levels of arrays and objects
// that value has. It does not validate the value.
func Value(text []byte) (length, levels int) {
	depth, isInString := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			isInString = !isInString
		case c == '\\':
			i++ // the escaped character may be a quote
		case isInString:
		case c == '[' || c == '{':
			depth++
			levels = max(levels, depth)
		case depth == 0 && (c == ',' || c == ']' || c == '}'):
			return i, levels
		case c == ']' || c == '}':
			depth--
		}
	}
	return len(text), levels
}

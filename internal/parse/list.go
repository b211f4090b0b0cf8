package parse

import (
	"encoding/csv"
	"errors"
	"fmt"
	"strings"
)

// List splits s at commas and line breaks. It drops the spaces around items, and empty items.
// As in CSV, an item in double quotes can contain commas.
//
// The empty string is the empty list. Any other string without an item is an error: "," is usually
// what remains of "$A,$B" if both variables are unset, and must not select a default.
func List(s string) ([]string, error) {
	r := csv.NewReader(strings.NewReader(s))
	r.TrimLeadingSpace, r.FieldsPerRecord = true, -1
	lines, err := r.ReadAll()
	if err != nil {
		return nil, fmt.Errorf("invalid list: %w", err)
	}
	var items []string
	for _, line := range lines {
		for _, item := range line {
			item = strings.TrimSpace(item)
			if item != "" {
				items = append(items, item)
			}
		}
	}
	if len(items) == 0 && s != "" {
		return nil, errors.New("the list has no items")
	}
	return items, nil
}

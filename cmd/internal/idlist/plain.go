package idlist

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/berth/berth/placement"
)

const phase = `(pending|settled|tombstone|absent)`

// tableRow matches the lines of berth's tables that start with an identity, and their headers.
var tableRow = regexp.MustCompile(strings.Join([]string{
	`^(IDENTITY +PHASE|BLOCKED +SINCE|WHAT +OUTCOME)\b`,
	`  ` + phase + `(, stopping)?( *$|  )`,         // place, lookup, list, move, remove
	` ` + phase + `(, stopping)? \S+ \S+ \d+( |$)`, // the same after tr -s, or echo $row
	`  \d{4}-\d\d-\d\d \d\d:\d\d:\d\d  `,           // block
	`  (unblocked|was not blocked) *$`,             // unblock
	` → \S+ \(.*\)  ` + phase + `  epoch \d+$`,     // lookup --explain
}, "|"))

// columnGaps matches a line with three or more aligned columns.
var columnGaps = regexp.MustCompile(`\S  +\S.*  +\S`)

// preamble matches the lines that Excel and Export-Csv put before a header.
var preamble = regexp.MustCompile(`^("?sep=.?"?$|#TYPE )`)

// line parses a line that no header with several columns precedes.
func (p *parser) line(text string) (id placement.Identity, err error) {
	untrimmed := text // An empty first cell of a header counts.
	// An identity neither starts with a space nor contains a tab.
	text = strings.TrimRight(strings.TrimLeftFunc(text, unicode.IsSpace), "\t")
	id, err = placement.ParseIdentity(text)
	if err == nil && !strings.ContainsAny(text, ",; ") {
		p.plain = true
		return parseCell(text, false)
	}
	if err != nil && p.skipHeader(strings.TrimLeft(untrimmed, " ")) {
		return id, errSkip
	}
	switch {
	case text[0] == '"':
		return p.quoted(text)
	case tableRow.MatchString(text):
		p.plain = false
		return id, fmt.Errorf("%.80q is a row of berth's table, which does not show keys exactly; "+
			"use -o jsonl, or --literal if it is one identity", text)
	case !utf8.ValidString(text):
		return id, fmt.Errorf("%.80q is not valid UTF-8; save the list as UTF-8 or UTF-16", text)
	case strings.Contains(text, "\t"):
		p.plain = false
		return id, rowError(text)
	case err != nil && strings.ContainsAny(text, ",;"):
		p.plain = false
		return id, fmt.Errorf(`%w; a CSV header must name a column "identity", or "kind" and "key"`, err)
	case err != nil:
		return id, err
	}
	if err := p.checkOneColumn(text, id); err != nil {
		return id, err
	}
	return parseCell(text, false)
}

// checkOneColumn returns an error if a valid identity is more likely a row with several columns.
// All rows of a file have the same columns, so after a plain line a comma is part of the key,
// unless the line has another sign of CSV.
func (p *parser) checkOneColumn(text string, id placement.Identity) error {
	if !strings.ContainsAny(text, ",;") && !columnGaps.MatchString(text) {
		p.plain = true
		return nil
	}
	if !p.plain || hasCSVCell(text, id) {
		p.plain = false
		for _, comma := range ",;" {
			if strings.Contains(text, string(comma)+`"`) {
				// The further lines of a quoted cell must not become identities.
				if _, _, err := p.record(text, comma, false); err != nil && err == p.lines.err {
					return err
				}
				break
			}
		}
		return rowError(text)
	}
	if !p.warned {
		p.warn(fmt.Sprintf("%.80q could be a row of a CSV file or a table; reading it and similar lines "+
			"as one identity each, because the list has one column (--literal omits this note)", text))
	}
	p.warned = true
	return nil
}

// hasCSVCell reports whether a line ends with an empty cell, or has a later cell that is quoted, a
// phase, or another identity of the same kind.
func hasCSVCell(text string, id placement.Identity) bool {
	cells := strings.Split(strings.ReplaceAll(text, ";", ","), ",")[1:]
	endsWithEmptyCell := len(cells) > 0 && cells[len(cells)-1] == ""
	return endsWithEmptyCell || slices.ContainsFunc(cells, func(cell string) bool {
		cell = strings.TrimSpace(cell)
		return strings.HasPrefix(cell, `"`) || strings.HasPrefix(cell, id.Kind+"/") || phaseCell.MatchString(cell)
	})
}

var phaseCell = regexp.MustCompile(`(?i)^` + phase + `$`)

func rowError(text string) error {
	return fmt.Errorf("%.80q looks like a row of a CSV file or a table; add a header line that names "+
		`the column "identity"; %s`, text, ifPartOfKey)
}

// quoted parses a line that starts with a quoted cell. Any further cells must be empty.
func (p *parser) quoted(text string) (id placement.Identity, err error) {
	text = strings.TrimSpace(text)
	for _, comma := range separators {
		cells, err := splitCells(text, comma, false)
		if err != nil {
			continue
		}
		if !allBlank(cells[1:]) {
			p.plain = false
			return id, rowError(text)
		}
		if allBlank(cells) {
			return id, errSkip
		}
		var asJSON string // jq without -r writes JSON strings.
		if !p.header && json.Unmarshal([]byte(text), &asJSON) == nil && asJSON != cells[0] {
			return id, fmt.Errorf(`%.80q differs as a CSV cell and as a JSON string; add the header line "identity", or use jq -r`, text)
		}
		return parseCell(cells[0], true)
	}
	if i := strings.IndexAny(text, string(separators)); i >= 0 && strings.Count(text, `"`) > 2 {
		// The further lines of a later quoted cell must not become identities.
		if _, _, err := p.record(text, rune(text[i]), false); err == nil {
			return id, rowError(text)
		} else if err == p.lines.err {
			return id, err
		}
	}
	return id, errors.New(`invalid quoted cell: it must end with a quote, and a quote inside it must be doubled ("")`)
}

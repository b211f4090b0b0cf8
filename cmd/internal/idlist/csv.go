package idlist

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/berth/berth/placement"
)

// separators are what spreadsheets put between cells.
var separators = []rune{',', ';', '\t'}

// columns is the layout of the rows, as given by a CSV header.
type columns struct {
	header   string
	comma    rune
	spaced   bool // The header has spaces after its separators, so the rows may too.
	count    int
	kind     int // -1 if the identity is in one column
	identity int // the column of the identity, or of the key
}

// skipHeader reports whether a line is a header, a line before one, or a row of empty cells.
func (p *parser) skipHeader(text string) bool {
	if preamble.MatchString(text) || strings.Trim(text, ",; \t") == "" {
		return true
	}
	for _, comma := range separators {
		c := parseHeader(text, comma)
		switch {
		case c == nil:
			continue
		case c.count == 1:
			p.header, p.plain = true, true
		default:
			p.columns = c
			if p.plain {
				p.warn("this is a CSV header, but the lines before it were read as identities; check that none was a title")
			}
		}
		return true
	}
	return false
}

// parseHeader returns nil unless a cell is named identity or id, or two are named kind and key.
func parseHeader(text string, comma rune) *columns {
	names, err := splitCells(text, comma, comma != '\t')
	if err != nil {
		return nil
	}
	if _, err := placement.ParseIdentity(names[0]); err == nil {
		return nil
	}
	for i, name := range names {
		names[i] = strings.ToLower(strings.TrimSpace(name))
	}
	c := &columns{header: text, comma: comma, count: len(names), kind: -1}
	c.spaced = comma != '\t' && strings.Contains(text, string(comma)+" ")
	kind, key := slices.Index(names, "kind"), slices.Index(names, "key")
	c.identity = max(slices.Index(names, "identity"), slices.Index(names, "identities"))
	switch {
	case c.identity >= 0:
	case kind >= 0 && key >= 0:
		c.kind, c.identity = kind, key
	case slices.Contains(names, "id"):
		c.identity = slices.Index(names, "id")
	default:
		return nil
	}
	return c
}

// row parses a row after a header.
func (p *parser) row(text string) (id placement.Identity, err error) {
	c := p.columns
	if strings.TrimSpace(text) == strings.TrimSpace(c.header) || preamble.MatchString(text) { // joined files
		return id, errSkip
	}
	cells, text, err := p.record(text, c.comma, c.spaced)
	switch {
	case err != nil:
		return id, err
	case allBlank(cells):
		return id, errSkip
	case len(cells) <= max(c.kind, c.identity), len(cells) > c.count && !allBlank(cells[c.identity+1:]):
		return id, fmt.Errorf("the row has %d cells and the header has %d; put a cell that contains %q in double quotes",
			len(cells), c.count, c.comma)
	}
	cell := cells[c.identity]
	quoted := strings.Contains(text, `"`+strings.ReplaceAll(cell, `"`, `""`)+`"`)
	switch {
	case !utf8.ValidString(cell):
		return id, fmt.Errorf("%.80q is not valid UTF-8; save the list as CSV UTF-8", cell)
	case c.kind < 0:
		return parseCell(strings.TrimLeft(cell, " "), quoted)
	case !quoted && strings.TrimSpace(cell) != cell:
		return id, fmt.Errorf("the key %.80q starts or ends with a space; if that is part of the key, put it in double quotes", cell)
	}
	id = placement.Identity{Kind: strings.TrimSpace(cells[c.kind]), Key: cell}
	return id, id.Validate()
}

// record returns the cells of the CSV record that starts with the given line, and its whole text.
// It reads further lines while a quoted cell is open.
func (p *parser) record(first string, comma rune, spaced bool) (cells []string, text string, err error) {
	if !strings.Contains(first, `"`) {
		cells, err = splitCells(first, comma, spaced)
		return cells, first, err
	}
	source := &recordSource{lines: p.lines, unread: first + "\n"}
	cells, err = newCSVReader(source, comma, spaced).Read()
	if syntax, ok := errors.AsType[*csv.ParseError](err); ok {
		err = syntax.Err
	}
	if err != nil && err != p.lines.err {
		err = fmt.Errorf("invalid CSV row, which ends on line %d: %w", p.lines.number, err)
	}
	return cells, source.text.String(), err
}

// recordSource feeds a csv.Reader one line at a time, so that it consumes only one record.
type recordSource struct {
	lines  *lineReader
	unread string
	text   strings.Builder
}

// Read implements [io.Reader].
func (s *recordSource) Read(b []byte) (int, error) {
	if s.unread == "" {
		if s.text.Len() > LineBytesMax {
			return 0, errTooLong
		}
		line, err := s.lines.next()
		if err != nil {
			return 0, err
		}
		s.unread = line + "\n"
	}
	n := copy(b, s.unread)
	s.text.WriteString(s.unread[:n])
	s.unread = s.unread[n:]
	return n, nil
}

// splitCells returns the cells of one line that is not empty.
func splitCells(text string, comma rune, spaced bool) ([]string, error) {
	return newCSVReader(strings.NewReader(text), comma, spaced).Read()
}

func newCSVReader(in io.Reader, comma rune, spaced bool) *csv.Reader {
	r := csv.NewReader(in)
	r.Comma, r.TrimLeadingSpace = comma, spaced
	return r
}

func allBlank(cells []string) bool { return strings.TrimSpace(strings.Join(cells, "")) == "" }

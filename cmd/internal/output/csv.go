package output

import (
	"bufio"
	"encoding/csv"
	"fmt"
	"regexp"
	"strings"
)

// Records collects the rows of a CSV file.
type Records struct {
	out *bufio.Writer // retains the first error
	csv *csv.Writer   // shares the buffer of out
}

// CSV prints the rows that fill adds. A command that streams calls it once for each page.
func (p *Printer) CSV(fill func(*Records)) error {
	out := bufio.NewWriter(p.Out)
	fill(&Records{out: out, csv: csv.NewWriter(out)})
	return out.Flush()
}

// formulaStart matches where a spreadsheet would start a formula: at the start of a cell, or after a
// semicolon, which separates cells in many locales.
var formulaStart = regexp.MustCompile(`(^|;)([\s"]*[-+=@])`)

// Row adds a row. It puts an apostrophe before anything that a spreadsheet would run as a formula.
func (r *Records) Row(cells ...any) { _ = r.csv.Write(asText(cells)) }

func asText(cells []any) []string {
	record := make([]string, len(cells))
	for i, cell := range cells {
		record[i] = fmt.Sprint(cell)
		if mayHaveFormula(record[i]) {
			record[i] = formulaStart.ReplaceAllString(record[i], "$1'$2")
		}
	}
	return record
}

// mayHaveFormula spares nearly all cells the regular expression.
func mayHaveFormula(cell string) bool {
	return cell != "" && (strings.ContainsAny(cell[:1], "-+=@\" \t\r\n") || strings.Contains(cell, ";"))
}

// IdentityRow adds a row whose first cell is exactly the identity, so that berth can read it back.
// A kind starts with a letter or a digit, so the cell is no formula.
func (r *Records) IdentityRow(kind, key string, cells ...any) {
	identity := kind + "/" + key
	if mayHaveFormula(identity) && formulaStart.MatchString(identity) {
		r.quotedRow(append([]string{identity}, asText(cells)...))
		return
	}
	// encoding/csv cannot be told to quote a semicolon, at which a spreadsheet may split the key, or a
	// trailing space, which berth accepts only in quotes.
	if strings.ContainsAny(key, `,;"`) || strings.TrimSpace(identity) != identity {
		identity = quote(identity)
	}
	_, _ = r.out.WriteString(identity + ",")
	r.Row(cells...)
}

// quotedRow adds a row that stays one cell in a spreadsheet that splits only at semicolons. LibreOffice
// honors an opening quote only if the closing one is followed by its separator, or ends the line.
// It takes an empty last cell for an escaped quote, but any filler would change the value for programs.
func (r *Records) quotedRow(record []string) {
	for i := range record {
		record[i] = quote(record[i])
	}
	_, _ = r.out.WriteString(strings.Join(record, ",") + "\n")
}

func quote(cell string) string { return `"` + strings.ReplaceAll(cell, `"`, `""`) + `"` }

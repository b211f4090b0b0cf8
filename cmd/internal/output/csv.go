package output

import (
	"bufio"
	"encoding/csv"
	"regexp"
	"strings"
)

// Records collects the rows of a CSV file.
type Records struct {
	out *bufio.Writer // retains the first error
	csv *csv.Writer   // shares the buffer of out

	record []string // reused for each row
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
func (r *Records) Row(cells ...any) { _ = r.csv.Write(r.asText(cells)) }

// asText returns the cells' texts, which are valid until its next call.
func (r *Records) asText(cells []any) []string {
	r.record = r.record[:0]
	for _, cell := range cells {
		text := cellText(cell)
		if mayHaveFormula(text) {
			text = formulaStart.ReplaceAllString(text, "$1'$2")
		}
		r.record = append(r.record, text)
	}
	return r.record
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
		r.quotedRow(append([]string{identity}, r.asText(cells)...))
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

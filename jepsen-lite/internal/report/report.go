// Package report renders a history and its check results as an HTML page. The verdict comes first,
// then each violation with the smallest part of the history that shows it, then what each checker
// checks. Below that, one time axis aligns throughput, latency, faults, the servers' roles, terms and
// leases, and the owners of identities and locks.
//
// The page is a single file that loads no external resources. It works without JavaScript and
// supports dark mode. With JavaScript, dragging over the timeline zooms in. All names are escaped,
// because a history may contain arbitrary strings.
//
// For a long history, the page shows at most [PointsMax] points and [RowsMax] identities, and notes
// what it omits.
package report

import (
	"embed"
	"html/template"
	"io"

	"github.com/berth/berth/jepsen-lite/internal/appcheck"
	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

// Limits on the size of a page.
const (
	// PointsMax limits the operations in the latency plot. NamedMax limits those with a tooltip.
	PointsMax, NamedMax = 20_000, 400
	// RowsMax limits the rows of identities, and separately those of locks.
	RowsMax = 30
	// SpansMax limits the holds in one row.
	SpansMax = 400
)

//go:embed page.html app.html style.css page.js
var files embed.FS

// parseTemplates is not called at the program's start, because every command of berth would pay for that.
func parseTemplates() *template.Template {
	return template.Must(template.New("page.html").Funcs(template.FuncMap{
		"style":  func() template.CSS { return template.CSS(mustRead("style.css")) },
		"script": func() template.JS { return template.JS(mustRead("page.js")) },
	}).ParseFS(files, "page.html", "app.html"))
}

func mustRead(name string) string {
	b, err := files.ReadFile(name)
	if err != nil {
		panic("report: " + err.Error()) // cannot happen: the file is embedded
	}
	return string(b)
}

// Options configures [Write].
type Options struct {
	// Orders maps the subject of a linearizability violation to the file with its visualization.
	// The page links to these files.
	Orders map[string]string
}

// Write writes the HTML report for a history and its results to w.
func Write(w io.Writer, h *history.History, r *check.Results, o Options) error {
	page := parseTemplates()
	if appcheck.Applies(h) {
		return page.ExecuteTemplate(w, "app.html", newAppPage(h, r))
	}
	return page.Execute(w, newPage(h, r, o))
}

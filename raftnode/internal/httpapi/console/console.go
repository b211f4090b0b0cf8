// Package console serves the read-only web console. The pages are embedded ES modules that run in
// the browser as they are, with no build step. They read the HTTP API and /metrics like any other
// client. The package adds one compact response: the placements of each member by kind.
// docs/monitoring.md#the-console describes how to open it, its verdict and its limits.
//
// The Content-Security-Policy allows only the console's own files, and forbids parsing text as HTML
// and showing the console in a frame. /console/loads serves only these pages, and is not part of the
// API. make lint checks the JSDoc types, and make test-console runs the pages in headless Chromium.
//
// Plots of calls cover only this server, for up to five minutes since the page was opened. If
// requests fail, the console dims its last data and links to the servers that respond. Without a leader,
// it reads members, kinds, counts, alarms and identities at the level STALE.
package console

import (
	"embed"
	"net/http"
	"path"
	"strings"

	"github.com/berth/berth/snapshot"
)

// Path is where the console is served, without the final slash.
const Path = "/console"

// securityPolicy lets a page load only this server's files, and makes the browser refuse to parse
// any string as HTML or script.
const securityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

//go:embed static
var files embed.FS

// contentTypes replaces package mime, whose answers depend on the machine's files. A browser
// refuses a module that has the wrong type.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
}

// Handler serves the paths below [Path]. The caller must authorize each request first.
type Handler struct {
	// View returns the server's newest state.
	View func() *snapshot.View
}

// ServeHTTP implements [http.Handler].
func (h Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Security-Policy", securityPolicy)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Referrer-Policy", "no-referrer")
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "the console is read-only", http.StatusMethodNotAllowed)
		return
	}
	switch name := strings.TrimPrefix(r.URL.Path, Path); name {
	case "":
		// The location is relative, so that it works behind a proxy that adds a prefix.
		w.Header().Set("Location", path.Base(Path)+"/")
		w.WriteHeader(http.StatusFound)
	case "/":
		serveFile(w, "/index.html")
	case "/loads":
		serveLoads(w, r, h.View())
	default:
		serveFile(w, name)
	}
}

func serveFile(w http.ResponseWriter, name string) {
	content, err := files.ReadFile("static" + name)
	if err != nil {
		http.Error(w, "not found; the console is at "+Path+"/", http.StatusNotFound)
		return
	}
	w.Header().Set("Content-Type", contentTypes[path.Ext(name)])
	_, _ = w.Write(content)
}

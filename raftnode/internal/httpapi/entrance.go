package httpapi

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
)

// entranceScript opens the console below the address that the browser shows. A redirect cannot do
// that: behind a proxy, the server does not know the prefix, or whether a slash follows it.
const entranceScript = `location.replace(location.origin + location.pathname.replace(/\/?$/, "/console/") + location.hash)`

const entrancePage = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="color-scheme" content="light dark">
<title>berth</title>
<script>` + entranceScript + `</script>
<noscript><a href="console/">The console</a> needs JavaScript.</noscript>
</html>
`

// serveEntrance leads a browser from the server's root address to the console.
func serveEntrance(w http.ResponseWriter) {
	hash := sha256.Sum256([]byte(entranceScript))
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy",
		fmt.Sprintf("default-src 'none'; script-src 'sha256-%s'; frame-ancestors 'none'", base64.StdEncoding.EncodeToString(hash[:])))
	_, _ = io.WriteString(w, entrancePage)
}

// Package consoleproxy serves a cluster's web console to one local user, with that user's client
// certificate.
//
// Anything that reaches the proxy could read with that certificate, so it has four defenses:
//   - Every path starts with a random secret. A cookie would not do, because a browser sends the
//     cookies of 127.0.0.1 to all of its ports, including those of other users.
//   - [OwnUserOnly] rejects other users, who can see the secret in a browser's command line.
//   - The Host must be a loopback name, and no other site may have caused the request. That stops
//     DNS rebinding and cross-site requests even if the secret has leaked.
//   - It forwards only the reads that the console needs.
package consoleproxy

import (
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/lookupclient/apiv1"
)

// Config configures a [Proxy].
type Config struct {
	// Servers holds one or more HTTP addresses, in the order in which they are tried.
	Servers []string
	// Keys holds the client certificate. It is nil without TLS.
	Keys *mtls.Keys
	// Cluster is the ID of the expected cluster, or "" for any.
	Cluster string
}

// Proxy is the handler of the local port.
type Proxy struct {
	prefix  string // a slash and the secret
	forward http.Handler
}

// New returns a Proxy with a new secret.
func New(c Config) *Proxy {
	p := &Proxy{prefix: "/" + rand.Text()}
	p.forward = http.StripPrefix(p.prefix, &httputil.ReverseProxy{
		Transport: newFailover(c.Servers, c.Keys),
		Rewrite: func(r *httputil.ProxyRequest) {
			// Other headers could carry the secret, or the cookies of other local programs.
			r.Out.Header, r.Out.Body, r.Out.ContentLength = http.Header{}, nil, 0
			for name, value := range map[string]string{"Grpc-Timeout": r.In.Header.Get("Grpc-Timeout"), apiv1.ClusterHeader: c.Cluster} {
				if value != "" {
					r.Out.Header.Set(name, value)
				}
			}
		},
		ModifyResponse: func(resp *http.Response) error {
			resp.Header.Set("Berth-Console-Proxy", "1") // the browser cannot follow links to other servers
			return nil
		},
		ErrorHandler: writeUnreachable,
		ErrorLog:     log.New(io.Discard, "", 0), // it would report each stream that a closed tab ends
	})
	return p
}

// Path returns the path of the console, which contains the secret.
func (p *Proxy) Path() string { return p.prefix + "/console/" }

// ServeHTTP implements [http.Handler].
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Referrer-Policy", "no-referrer")
	w.Header().Set("Cross-Origin-Resource-Policy", "same-origin")
	n := min(len(p.prefix), len(r.URL.Path))
	switch {
	case !isLoopbackName(r.Host):
		http.Error(w, "the console is served only as 127.0.0.1 or localhost", http.StatusForbidden)
	case isCrossSite(r):
		http.Error(w, "a web page of another origin may not use the console", http.StatusForbidden)
	case subtle.ConstantTimeCompare([]byte(r.URL.Path[:n]), []byte(p.prefix)) != 1:
		http.Error(w, "open the whole address that berth console has printed; it changes with each run", http.StatusForbidden)
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "the console is read-only", http.StatusMethodNotAllowed)
	case r.URL.Path[n:] == "" || r.URL.Path[n:] == "/":
		http.Redirect(w, r, p.Path(), http.StatusFound)
	case !isConsolePath(r.URL.Path[n:]):
		http.Error(w, "berth console serves only what the console needs", http.StatusNotFound)
	default:
		p.forward.ServeHTTP(w, r)
	}
}

// isLoopbackName ignores the port, which differs behind an SSH tunnel.
func isLoopbackName(host string) bool {
	name := strings.ToLower((&url.URL{Host: host}).Hostname())
	return name == "127.0.0.1" || name == "localhost" || name == "::1"
}

// isCrossSite reports whether a page of another origin, or of another local port, has sent r. A link
// that opens a tab does not count, because that page cannot read the response.
func isCrossSite(r *http.Request) bool {
	if origin := r.Header.Get("Origin"); origin != "" && origin != "http://"+r.Host {
		return true
	}
	site := r.Header.Get("Sec-Fetch-Site")
	return site != "" && site != "none" && site != "same-origin" && r.Header.Get("Sec-Fetch-Dest") != "document"
}

// isConsolePath reports whether the console reads a path. It excludes the reads of an admin: the
// snapshot and the profiler. A server does not clean paths, so it sees the same one.
func isConsolePath(path string) bool {
	isAPIRead := strings.HasPrefix(path, "/v1/") && !strings.HasPrefix(path, "/v1/snapshot")
	return path == "/console" || strings.HasPrefix(path, "/console/") || path == "/metrics" || isAPIRead
}

// writeUnreachable responds with an error in the API's form, which the console shows in its banner.
func writeUnreachable(w http.ResponseWriter, _ *http.Request, err error) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusBadGateway)
	message := "berth console cannot reach a server's HTTP port (see --http-server): " + strings.ReplaceAll(err.Error(), "\n", "; ")
	_ = json.NewEncoder(w).Encode(map[string]string{"message": message}) // fails only if the browser has left
}

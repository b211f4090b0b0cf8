// Package httpapi serves a server's HTTP port. It translates JSON requests into the gRPC calls of
// berth.proto with grpc-gateway, streams snapshots, and routes the remaining requests.
//
// On top of the gateway it limits the size of bodies, rejects unknown query parameters, accepts
// enums and durations as people type them, and supports keys that end in a slash. docs/api.md
// describes the API. Package gateway is generated from berth.proto, and package console is the web console.
package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc"

	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/requestlimit"
	"github.com/berth/berth/raftnode/internal/httpapi/gateway"
)

const (
	// BodyTimeout is how long a client may take to send a body. The caller of [New] must use it as
	// the [http.Server]'s ReadTimeout.
	BodyTimeout  = 30 * time.Second
	bodyBytesMax = 4 << 20
)

// API is the part of [api.Server] that the handler calls directly instead of through gRPC.
type API interface {
	Reserve(client string) *requestlimit.Reservation
	CheckCluster(expected string) error
	Export(ctx context.Context) (io.ReadCloser, error)
	BackupSent()
}

// Config configures the handler that [New] returns.
type Config struct {
	// Name is the server's name.
	Name string
	// Cluster returns the ID of the server's cluster, or "" if it has none yet.
	Cluster func() string
	// API is the server's API, and Conn is a gRPC connection to it.
	API  API
	Conn grpc.ClientConnInterface
	// Guard authorizes the requests that do not become gRPC calls.
	Guard *access.Guard
	// MuxOptions are applied to the gateway.
	MuxOptions []runtime.ServeMuxOption
	// Livez, Readyz and Metrics serve /livez, /readyz and /metrics.
	Livez, Readyz, Metrics http.Handler
	// Console serves /console and the paths below it.
	Console http.Handler
	// Report serves /debug/report/.
	Report http.Handler
	// Pprof serves /debug/pprof/. It may be nil.
	Pprof http.Handler
	// Browsers checks the host and origin of each request.
	Browsers *BrowserCheck
}

type handler struct {
	config Config
	json   *jsonAPI
}

// New returns the handler for the HTTP port.
func New(c Config) (http.Handler, error) {
	j, err := newJSONAPI(c.Conn, c.MuxOptions...)
	if err != nil {
		return nil, err
	}
	return &handler{config: c, json: j}, nil
}

// ServeHTTP checks a request and routes it. It does not use [http.ServeMux], which cleans paths: a
// key may contain consecutive slashes.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store") // a cached owner or 404 may be stale
	if err := h.config.Browsers.check(r); err != nil {
		skipBody(w, r)
		h.config.Guard.Refused(r.Context(), "HTTP", err)
		h.json.fail(w, r, err)
		return
	}
	w.Header().Set("Berth-Served-By", h.config.Name)
	if cluster := h.config.Cluster(); cluster != "" {
		w.Header().Set(apiv1.ClusterHeader, cluster)
	}
	anonymous := r.TLS != nil && len(r.TLS.PeerCertificates) == 0
	if anonymous {
		skipBody(w, r)
	}
	if anonymous && r.URL.Path != "/livez" && r.URL.Path != "/readyz" { // probes have no certificate
		err := apiv1.Status(apiv1.ReasonUnauthenticated,
			"a client certificate signed by a CA that this server trusts is required", nil, 0).Err()
		h.config.Guard.Refused(r.Context(), "HTTP", err)
		if wantsPage(r) {
			serveCertificatePage(w, err)
		} else {
			h.json.fail(w, r, err)
		}
		return
	}
	memory := h.config.API.Reserve(clientName(r))
	defer memory.Release()
	var err error
	if !anonymous {
		err = bufferBody(w, r, memory)
	}
	if err = cmp.Or(err, checkURL(r.URL)); err != nil {
		h.json.fail(w, r, err)
		return
	}
	if err := h.config.API.CheckCluster(r.Header.Get(apiv1.ClusterHeader)); err != nil && strings.HasPrefix(r.URL.Path, "/v1/") {
		h.json.fail(w, r, err)
		return
	}
	switch path := r.URL.Path; {
	case path == "/livez":
		h.config.Livez.ServeHTTP(w, r)
	case path == "/readyz":
		h.config.Readyz.ServeHTTP(w, r)
	case path == "/metrics":
		h.serveGuarded(w, r, access.MetricsMethod, h.config.Metrics)
	case path == "/console" || strings.HasPrefix(path, "/console/"):
		h.serveGuarded(w, r, access.ConsoleMethod, h.config.Console)
	case strings.HasPrefix(path, "/debug/report/"):
		h.serveGuarded(w, r, access.ReportMethod, h.config.Report)
	case path == "/debug/pprof" || strings.HasPrefix(path, "/debug/pprof/"):
		h.servePprof(w, r)
	case path == "/v1/snapshot" && r.Method == http.MethodGet:
		h.serveSnapshot(w, r)
	case path == "/v1/snapshot":
		h.json.fail(w, r, routingError(r, http.StatusMethodNotAllowed))
	case strings.HasPrefix(path, "/v1/"):
		h.json.ServeHTTP(w, r)
	case path == "/openapi.json":
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, gateway.OpenAPI)
	case path == "/" && wantsPage(r):
		serveEntrance(w)
	case path == "/":
		h.serveIndex(w)
	default:
		http.Error(w, "not found; try /console/, /v1/cluster, /readyz?verbose or /metrics", http.StatusNotFound)
	}
}

// checkURL rejects a path or query that is not valid UTF-8, which no name can match.
func checkURL(u *url.URL) error {
	query, err := url.QueryUnescape(u.RawQuery)
	if !utf8.ValidString(u.Path) || (err == nil && !utf8.ValidString(query)) {
		return httpError(http.StatusBadRequest, "the path or query is not valid UTF-8")
	}
	return nil
}

// httpError returns an INVALID_ARGUMENT error with a specific HTTP status code.
func httpError(code int, format string, args ...any) error {
	return &runtime.HTTPStatusError{
		HTTPStatus: code,
		Err:        apiv1.Status(apiv1.ReasonInvalidArgument, fmt.Sprintf(format, args...), nil, 0).Err(),
	}
}

// routingError returns the error for a request that matches no route.
func routingError(r *http.Request, code int) error {
	if strings.HasPrefix(r.URL.Path, "/v1/placements/") && r.Method == http.MethodDelete {
		path := (&url.URL{Path: r.URL.Path}).EscapedPath()
		return httpError(code, "DELETE %.200s: a placement is removed with POST %s", r.URL.Path, safetext.Shell(path+":remove"))
	}
	return httpError(code, "%s %.200s: %s", r.Method, r.URL.Path, strings.ToLower(http.StatusText(code)))
}

// serveIndex lists the main endpoints.
func (h *handler) serveIndex(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = w.Write([]byte("berth server " + h.config.Name + "\n\n" +
		"GET  /v1/placements/KIND/KEY          look up the owner of an identity\n" +
		"POST /v1/placements/KIND/KEY:place    assign an owner\n" +
		"POST /v1/placements/KIND/KEY:remove   remove the placement\n" +
		"GET  /v1/placements                   list placements, in pages\n" +
		"GET  /v1/placements:watch             stream events\n" +
		"GET  /v1/history/KIND/KEY             list the recent events of an identity\n" +
		"GET  /v1/members                      list members\n" +
		"GET  /v1/kinds                        list kinds and their strategies\n" +
		"GET  /v1/locks                        list locks, holders and waiters\n" +
		"GET  /v1/cluster                      show the status of the servers\n" +
		"GET  /v1/snapshot                     download the state as a snapshot file\n" +
		"GET  /openapi.json                    describe the whole API\n" +
		"GET  /console/                        open the web console\n" +
		"GET  /livez /readyz?verbose /metrics\n"))
}

// serveGuarded passes a request to next if the caller has the role that method needs.
func (h *handler) serveGuarded(w http.ResponseWriter, r *http.Request, method string, next http.Handler) {
	err := h.config.Guard.Do(r.Context(), method, nil, func() error {
		next.ServeHTTP(w, r)
		return nil
	})
	if err != nil {
		h.json.fail(w, r, err)
	}
}

// serveSnapshot streams the state as a snapshot file.
func (h *handler) serveSnapshot(w http.ResponseWriter, r *http.Request) {
	var state io.ReadCloser
	err := h.config.Guard.Do(r.Context(), apiv1.Snapshots_Save_FullMethodName, nil, func() (err error) {
		state, err = h.config.API.Export(r.Context())
		return err
	})
	if err != nil {
		h.json.fail(w, r, err)
		return
	}
	defer func() { _ = state.Close() }()
	disableProxyBuffering(w)
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", `attachment; filename="snapshot.berth"`)
	if _, err := io.Copy(w, state); err != nil {
		panic(http.ErrAbortHandler) // the client must see that the file is truncated
	}
	h.config.API.BackupSent()
}

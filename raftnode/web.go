package raftnode

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"unicode/utf8"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient/apiv1"
)

// openWeb makes the HTTP server: JSON through the gateway, health, metrics.
func (s *serving) openWeb() error {
	conn, err := grpc.NewClient("passthrough:///inner", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithStaticStreamWindowSize(innerWindow), grpc.WithStaticConnWindowSize(innerConnWindow),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(apiv1.AnswerBytesMax)),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return s.inner.DialContext(ctx) }))
	if err != nil {
		return err
	}
	s.gateway = conn
	api, err := newJSONAPI(conn, s.node.tracing.gateway()...)
	if err != nil {
		return err
	}
	s.web = &http.Server{
		Handler: s.route(api), ReadHeaderTimeout: httpHeaderWait, IdleTimeout: httpIdle, MaxHeaderBytes: headerBytesMax,
		ReadTimeout: httpBodyWait, // net/http lifts it at the end of the body, so it does not limit the response
		ErrorLog:    s.node.config.Logger.Named("http").StandardLogger(nil), ConnContext: s.unused.httpContext,
	}
	return nil
}

// route finds the handler. It does not clean paths, as http.ServeMux does: a key may hold slashes in a row.
func (s *serving) route(api *jsonAPI) http.Handler {
	metrics := s.node.metrics.handler()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		markUsedByHTTP(r)
		w.Header().Set("Cache-Control", "no-store") // a cached owner, or a cached 404, is a wrong one
		w.Header().Set("Berth-Served-By", s.node.config.Name)
		if cluster := s.node.Cluster(); cluster != "" {
			w.Header().Set(apiv1.ClusterHeader, cluster)
		}
		anonymous := r.TLS != nil && len(r.TLS.PeerCertificates) == 0
		if anonymous {
			skipBody(w, r)
		}
		if anonymous && r.URL.Path != "/livez" && r.URL.Path != "/readyz" { // probes have no certificate
			api.fail(w, r, apiv1.Status(apiv1.ReasonUnauthenticated, "show a certificate of an authority that this server believes", nil, 0).Err())
			return
		}
		memory := s.node.api.Reserve(httpClientName(r))
		defer memory.Release()
		var err error
		if !anonymous {
			err = bufferBody(w, r, memory)
		}
		if err = cmp.Or(err, checkURL(r.URL)); err != nil {
			api.fail(w, r, err)
			return
		}
		if err := s.node.api.CheckCluster(r.Header.Get(apiv1.ClusterHeader)); err != nil && strings.HasPrefix(r.URL.Path, "/v1/") {
			api.fail(w, r, err)
			return
		}
		switch path := r.URL.Path; {
		case path == "/livez":
			s.livez(w)
		case path == "/readyz":
			s.readyz(w, r)
		case path == "/metrics":
			metrics.ServeHTTP(w, r)
		case path == "/v1/snapshot" && r.Method == http.MethodGet:
			s.snapshot(api, w, r)
		case path == "/v1/snapshot":
			api.fail(w, r, routingError(r, http.StatusMethodNotAllowed))
		case strings.HasPrefix(path, "/v1/"):
			api.ServeHTTP(w, r)
		case path == "/":
			s.index(w)
		default:
			http.Error(w, "there is nothing here; try /v1/cluster, /readyz?verbose or /metrics", http.StatusNotFound)
		}
	})
}

// checkURL rejects texts that cannot be names.
func checkURL(u *url.URL) error {
	query, err := url.QueryUnescape(u.RawQuery)
	if !utf8.ValidString(u.Path) || err == nil && !utf8.ValidString(query) {
		return httpError(http.StatusBadRequest, "the path is not valid UTF-8")
	}
	return nil
}

// httpError is the error for a request that breaks a rule of HTTP's, with the status that HTTP has for it.
func httpError(code int, format string, args ...any) error {
	return &runtime.HTTPStatusError{HTTPStatus: code, Err: apiv1.Status(apiv1.ReasonInvalidArgument, fmt.Sprintf(format, args...), nil, 0).Err()}
}

func routingError(r *http.Request, code int) error {
	if strings.HasPrefix(r.URL.Path, "/v1/placements/") && r.Method == http.MethodDelete {
		path := (&url.URL{Path: r.URL.Path}).EscapedPath()
		return httpError(code, "DELETE %.200s: a placement is removed with POST %s", r.URL.Path, safetext.Shell(path+":remove"))
	}
	return httpError(code, "%s %.200s: %s", r.Method, r.URL.Path, strings.ToLower(http.StatusText(code)))
}

func (s *serving) index(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = w.Write([]byte("berth server " + s.node.config.Name + "\n\n" +
		"GET  /v1/placements/KIND/KEY          who owns it\n" +
		"POST /v1/placements/KIND/KEY:place    give it an owner\n" +
		"POST /v1/placements/KIND/KEY:remove   take it away from its owner\n" +
		"GET  /v1/placements                   all placements, page by page\n" +
		"GET  /v1/placements:watch             what happens, as it happens\n" +
		"GET  /v1/history/KIND/KEY             what became of it lately\n" +
		"GET  /v1/members                      who hosts\n" +
		"GET  /v1/kinds                        the kinds, and how they are placed\n" +
		"GET  /v1/locks                        the locks: who holds them, who waits\n" +
		"GET  /v1/cluster                      the servers\n" +
		"GET  /v1/snapshot                     the whole state, as a file\n" +
		"GET  /livez /readyz?verbose /metrics\n"))
}

// snapshot streams the state as a file.
func (s *serving) snapshot(api *jsonAPI, w http.ResponseWriter, r *http.Request) {
	state, err := s.node.api.Export(r.Context())
	if err != nil {
		api.fail(w, r, err)
		return
	}
	defer func() { _ = state.Close() }()
	disableProxyBuffering(w)
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", `attachment; filename="snapshot.berth"`)
	if _, err := io.Copy(w, state); err != nil {
		panic(http.ErrAbortHandler) // the client must see that the file is cut
	}
}

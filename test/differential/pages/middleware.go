package main

import (
	"compress/zlib"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-chi/chi/v5/middleware"
)

// withMiddleware puts each kind of middleware around routes, below its own path.
func withMiddleware(routes http.Handler) http.Handler {
	mux := http.NewServeMux()
	for name, h := range map[string]http.Handler{
		"none":         routes,
		"logs":         logStatus(routes),
		"timeout":      http.TimeoutHandler(routes, time.Minute, ""),
		"chi":          middleware.Compress(1)(routes),
		"early":        compressEarly(routes),
		"late":         compressLate(routes, "gzip", skipsCheck),
		"late-checks":  compressLate(routes, "gzip", keepsLength),
		"late-bare":    compressLate(routes, "gzip", skipsCheck|keepsLength),
		"late-deflate": compressLate(routes, "deflate", skipsCheck),
		"labels":       labelStoredGzip(routes),
		"labels-early": labelStoredGzipEarly(routes),
		"copies":       copyHeaderValues(routes),
		"copies-chi":   copyHeaderValues(middleware.Compress(1)(routes)),
		"caches":       cache(routes),
		"caches-late":  cache(compressLate(routes, "gzip", skipsCheck)),
		"early-caches": compressEarly(cache(routes)),
		"session":      beginSession(http.TimeoutHandler(routes, time.Minute, "")),
		"token":        setTokenLate(routes),
		"envelope":     wrapInEnvelope(routes),
		"footer":       appendFooter(routes),
		//lint:ignore SA1019 Many applications have it, and it must get the same address on both processes.
		"addresses": showAddress(middleware.RealIP(routes)),
		"combined":  combineParts(routes),
	} {
		mux.Handle("/"+name+"/", h)
	}
	return mux
}

// hookedWriter calls begin when the response begins. If that returns a filter, the body passes through it.
type hookedWriter struct {
	http.ResponseWriter
	begin    func() io.WriteCloser
	hasBegun bool
	filter   io.WriteCloser
}

func (w *hookedWriter) WriteHeader(status int) {
	w.hasBegun = true
	w.filter = w.begin()
	w.ResponseWriter.WriteHeader(status)
}

func (w *hookedWriter) Write(p []byte) (int, error) {
	if !w.hasBegun {
		w.WriteHeader(http.StatusOK)
	}
	if w.filter == nil {
		return w.ResponseWriter.Write(p)
	}
	return w.filter.Write(p)
}

func serveHooked(next http.Handler, w http.ResponseWriter, req *http.Request, begin func() io.WriteCloser) {
	hooked := &hookedWriter{ResponseWriter: w, begin: begin}
	next.ServeHTTP(hooked, req)
	if hooked.filter != nil {
		_ = hooked.filter.Close()
	}
}

// logStatus wraps the writer as a logger does, without Unwrap.
func logStatus(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		serveHooked(next, w, req, func() io.WriteCloser { return nil })
	}
}

// cache keeps each response, by its URI and the encodings that its request accepts.
func cache(next http.Handler) http.HandlerFunc {
	var responses sync.Map
	return func(w http.ResponseWriter, req *http.Request) {
		key := req.RequestURI + " " + req.Header.Get("Accept-Encoding")
		cached, ok := responses.Load(key)
		if !ok {
			recorder := httptest.NewRecorder()
			next.ServeHTTP(recorder, req)
			cached, _ = responses.LoadOrStore(key, recorder)
		}
		response := cached.(*httptest.ResponseRecorder)
		maps.Copy(w.Header(), response.Header())
		w.WriteHeader(response.Code)
		_, _ = w.Write(response.Body.Bytes())
	}
}

// compressEarly sets Content-Encoding before it calls the handler, from which it hides Accept-Encoding.
func compressEarly(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		if !accepts(req, "gzip") {
			next.ServeHTTP(w, req)
			return
		}
		w.Header().Set("Content-Encoding", "gzip")
		req.Header.Del("Accept-Encoding")
		serveHooked(next, w, req, func() io.WriteCloser {
			w.Header().Del("Content-Length")
			return newGzipWriter(w)
		})
	}
}

// The common mistakes of middleware that compresses.
const (
	skipsCheck  = 1 << iota // it does not check for an earlier encoding
	keepsLength             // it does not delete Content-Length
)

// compressLate decides whether to compress only when the response begins. mistakes has the mistakes to make.
func compressLate(next http.Handler, encoding string, mistakes int) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		serveHooked(next, w, req, func() io.WriteCloser {
			isEncoded := mistakes&skipsCheck == 0 && w.Header().Get("Content-Encoding") != ""
			if !accepts(req, encoding) || isEncoded {
				return nil
			}
			w.Header().Set("Content-Encoding", encoding)
			if mistakes&keepsLength == 0 {
				w.Header().Del("Content-Length")
			}
			if encoding == "deflate" {
				return zlib.NewWriter(w)
			}
			return newGzipWriter(w)
		})
	}
}

// labelStoredGzip compresses nothing. It sets Content-Encoding when a precompressed response begins.
func labelStoredGzip(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		serveHooked(next, w, req, func() io.WriteCloser {
			if isPrecompressed(req) {
				w.Header().Set("Content-Encoding", "gzip")
			}
			return nil
		})
	}
}

// labelStoredGzipEarly is like labelStoredGzip, but sets Content-Encoding before it calls the handler.
func labelStoredGzipEarly(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		if isPrecompressed(req) {
			w.Header().Set("Content-Encoding", "gzip")
		}
		next.ServeHTTP(w, req)
	}
}

// copyHeaderValues compresses nothing. It replaces each header's values with a copy when the response begins.
func copyHeaderValues(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		serveHooked(next, w, req, func() io.WriteCloser {
			for name, values := range w.Header() {
				w.Header()[name] = slices.Clone(values)
			}
			return nil
		})
	}
}

// beginSession gives a new visitor a session. It also adds the session to the request, so that the owner of a
// forwarded request does not begin a second session.
func beginSession(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		if req.Header.Get("X-Token") == "" {
			token := rand.Text()
			req.Header.Set("X-Token", token)
			http.SetCookie(w, &http.Cookie{Name: "token", Value: token})
		}
		next.ServeHTTP(w, req)
	}
}

// setTokenLate makes a token for each page, and sets its cookie when the response begins.
func setTokenLate(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		token := rand.Text()
		req.Header.Set("X-Token", token)
		serveHooked(next, w, req, func() io.WriteCloser {
			http.SetCookie(w, &http.Cookie{Name: "token", Value: token})
			return nil
		})
	}
}

// wrapInEnvelope makes JSON of the body, and discards the handler's headers.
func wrapInEnvelope(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		inner := httptest.NewRecorder()
		next.ServeHTTP(inner, req)
		w.WriteHeader(inner.Code)
		fmt.Fprintf(w, `{"data":%q}`, inner.Body)
	}
}

// appendFooter writes after the handler has returned.
func appendFooter(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		logStatus(next)(w, req)
		_, _ = io.WriteString(w, "a footer")
	}
}

// showAddress reports the address that an allow-list would check.
func showAddress(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("X-Checked-Address", req.RemoteAddr)
		next.ServeHTTP(w, req)
	}
}

// combineParts makes a page from the responses to two requests of its own.
func combineParts(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		for range 2 {
			partReq, _ := http.NewRequestWithContext(req.Context(), http.MethodGet, strings.Replace(req.URL.Path, "combined", "none", 1), nil)
			part := httptest.NewRecorder()
			next.ServeHTTP(part, partReq)
			_, _ = w.Write(part.Body.Bytes())
		}
	}
}

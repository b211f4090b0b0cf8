package service_test

import (
	"compress/gzip"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service"
)

type gzipWriter struct {
	http.ResponseWriter
	zipped io.Writer
}

func (w gzipWriter) Write(p []byte) (int, error) { return w.zipped.Write(p) }

// compress is the shortest middleware of its kind: it sets no Vary, and removes no Content-Length.
func compress(routes *http.ServeMux) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.Header.Get("Accept-Encoding") == "gzip" {
			w.Header().Set("Content-Encoding", "gzip")
			zipped := gzip.NewWriter(w)
			defer zipped.Close()
			w = gzipWriter{w, zipped}
		}
		routes.ServeHTTP(w, req)
	})
}

func TestCompression_AppliesOnceDespiteAHop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, false)
		transport := f.newTransport("users")
		transport.DisableCompression = false
		f.users.Transport = transport
		f.configure = func(s *service.Service) {
			s.Server.WriteTimeout = time.Minute // so that the first request takes the hop
			s.Handler = compress
			s.Host("page", lookupclient.Kind{})
			s.Handle("/pages/{key}", "page", func(w http.ResponseWriter, _ *http.Request, _ *lookupclient.Activation) {
				_, _ = io.WriteString(w, "hello")
			})
		}
		check := func(which, process string) {
			if got, want := f.sendTo(process, http.MethodGet, "/pages/1", nil), "200 hello"; got != want {
				t.Errorf("%s request: got %q, want %q", which, got, want)
			}
		}
		f.start("w1")
		check("first", "w1")
		check("later", "w1")
		f.start("w2")
		check("forwarded", "w2")
	})
}

package service_test

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/placement"
)

// album is longer than a turn's buffer. At a steady pace, it takes longer than all timeouts together.
var album = make([]byte, 20<<20)

const (
	albumStep  = 128 << 10
	albumPause = 400 * time.Millisecond // after each step; a write that is cut may block for less
	pageTime   = 1400 * time.Millisecond
)

// albumStyles are the ways in which a handler can send the album, which is also in a file.
var albumStyles = map[string]func(w http.ResponseWriter, req *http.Request, file string){
	"loop": func(w http.ResponseWriter, _ *http.Request, _ string) {
		for part := range slices.Chunk(album, 32<<10) {
			if _, err := w.Write(part); err != nil {
				return
			}
		}
	},
	"one Write": func(w http.ResponseWriter, _ *http.Request, _ string) { _, _ = w.Write(album) },
	"WriteString": func(w http.ResponseWriter, _ *http.Request, _ string) {
		_, _ = io.WriteString(w, strings.Repeat("x", len(album)))
	},
	"ServeContent": func(w http.ResponseWriter, req *http.Request, _ string) {
		http.ServeContent(w, req, "album.zip", time.Time{}, bytes.NewReader(album))
	},
	"ServeFile": func(w http.ResponseWriter, req *http.Request, file string) { http.ServeFile(w, req, file) },
	"pauses": func(w http.ResponseWriter, _ *http.Request, _ string) {
		for part := range slices.Chunk(album, 3*albumStep) {
			if _, err := w.Write(part); err != nil {
				return
			}
			time.Sleep(pageTime)
		}
	},
	"flushed pages": func(w http.ResponseWriter, _ *http.Request, _ string) {
		for part := range slices.Chunk(album, 8*albumStep) {
			if _, err := w.Write(part); err != nil {
				return
			}
			_ = http.NewResponseController(w).Flush()
			time.Sleep(pageTime)
		}
	},
	"slow source": func(w http.ResponseWriter, _ *http.Request, _ string) {
		_, _ = io.Copy(w, io.LimitReader(&slowSource{}, int64(len(album))))
	},
}

// slowSource is endless, and pauses for longer than a write may block.
type slowSource struct{ sincePause int }

func (s *slowSource) Read(p []byte) (int, error) {
	if s.sincePause += len(p); s.sincePause > 3*albumStep {
		s.sincePause = 0
		time.Sleep(pageTime)
	}
	return len(p), nil
}

// copyingWriter hides the server's writer, but passes on ReadFrom, as the access logs of some frameworks do.
type copyingWriter struct{ http.ResponseWriter }

func (w copyingWriter) ReadFrom(r io.Reader) (int64, error) { return io.Copy(w.ResponseWriter, r) }

var albumMiddleware = map[string]func(http.Handler) http.Handler{
	"none":  nil,
	"hides": hideWriter,
	"hides and copies": func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) { next.ServeHTTP(copyingWriter{w}, req) })
	},
}

// albumService is one process that serves the album under every key. A key saves when it stops.
type albumService struct {
	*fleet
	tls           *tls.Config // for the server and its clients, or nil
	saves, losses atomic.Int64
}

func startAlbumService(t *testing.T, kind lookupclient.Kind, middleware, file string) *albumService {
	return startTLSAlbumService(t, kind, middleware, file, nil)
}

func startTLSAlbumService(t *testing.T, kind lookupclient.Kind, middleware, file string, config *tls.Config) *albumService {
	a := newAlbumService(t, kind, middleware, file, config)
	a.start("w1")
	return a
}

func newAlbumService(t *testing.T, kind lookupclient.Kind, middleware, file string, config *tls.Config) *albumService {
	a := &albumService{fleet: newFleet(t, false), tls: config}
	kind.StopTimeout = smallStopTimeout
	kind.Deactivate = func(_ *lookupclient.Activation, d lookupclient.Deactivation) {
		if d.MaySave {
			a.saves.Add(1)
		} else {
			a.losses.Add(1)
		}
	}
	a.configure = func(s *service.Service) {
		s.OnArrival = albumMiddleware[middleware]
		s.Server.TLSConfig = config.Clone()
		s.Server.Protocols = new(http.Protocols)
		s.Server.Protocols.SetHTTP1(true)
		s.Server.Protocols.SetUnencryptedHTTP2(true)
		s.Host("album", kind)
		s.Handle("POST /albums/{key}", "album", func(http.ResponseWriter, *http.Request, *lookupclient.Activation) {})
		s.Handle("GET /albums/{key}", "album", func(w http.ResponseWriter, req *http.Request, a *lookupclient.Activation) {
			albumStyles[a.Identity.Key](w, req, file)
		})
	}
	return a
}

func writeAlbum(t *testing.T) (file string) {
	file = filepath.Join(t.TempDir(), "album.zip")
	if err := os.WriteFile(file, album, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func albumPath(style string) string { return "/albums/" + strings.ReplaceAll(style, " ", "%20") }

// open begins a download from the key that is named after the style.
func (a *albumService) open(style string, isHTTP2 bool) io.Reader {
	transport := a.newTransport("users")
	transport.Protocols = new(http.Protocols)
	transport.Protocols.SetHTTP1(!isHTTP2)
	transport.Protocols.SetUnencryptedHTTP2(isHTTP2)
	transport.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}
	origin := "http://w1:80"
	if a.tls != nil {
		origin, transport.TLSClientConfig = "https://w1:80", a.tls
	}
	resp := must((&http.Client{Transport: transport}).Get(origin + albumPath(style)))
	a.t.Cleanup(func() {
		_ = resp.Body.Close()
		transport.CloseIdleConnections()
	})
	return resp.Body
}

// stopKey stops the key that is named after the style, and returns once that has had enough time.
func (a *albumService) stopKey(style string) {
	client, id := a.cluster.Client(), placement.Identity{Kind: "album", Key: style}
	a.tasks.Go(func() { _ = client.Remove(a.t.Context(), id, 0, nil) })
	time.Sleep(fleetLease + 3*smallStopTimeout)
}

// readAlbum reads at a steady pace until the body ends, and reports whether it was complete.
func readAlbum(body io.Reader) bool {
	for total := 0; total < len(album); total += albumStep {
		if _, err := io.CopyN(io.Discard, body, albumStep); err != nil {
			return false
		}
		time.Sleep(albumPause)
	}
	return true
}

// forEachDownload runs a test for each middleware and version of HTTP.
func forEachDownload(t *testing.T, test func(t *testing.T, middleware string, isHTTP2 bool)) {
	for middleware := range albumMiddleware {
		for _, isHTTP2 := range []bool{false, true} {
			t.Run(fmt.Sprint(middleware, "/HTTP2=", isHTTP2), func(t *testing.T) {
				if testing.Short() && (isHTTP2 || middleware != "hides") {
					t.Skip("slow under the race detector")
				}
				synctest.Test(t, func(t *testing.T) { test(t, middleware, isHTTP2) })
			})
		}
	}
}

func TestHandlerTimeout_SteadyDownloadContinuesHoweverItIsWritten(t *testing.T) {
	file := writeAlbum(t)
	for _, isSerial := range []bool{false, true} {
		t.Run(fmt.Sprint("serial=", isSerial), func(t *testing.T) {
			forEachDownload(t, func(t *testing.T, middleware string, isHTTP2 bool) {
				a := startAlbumService(t, lookupclient.Kind{HandlerTimeout: smallTimeout, Serial: isSerial}, middleware, file)
				for style := range albumStyles {
					if isSerial && (style == "pauses" || style == "slow source") {
						continue // the turn's buffer would take all writes until the timeout, as of code that is stuck
					}
					if !readAlbum(a.open(style, isHTTP2)) {
						t.Errorf("%s: the download was cut", style)
					}
				}
				if stops := a.saves.Load() + a.losses.Load(); stops != 0 {
					t.Errorf("got %d stops, want none", stops)
				}
			})
		})
	}
}

// A request that waits for the turn ends a long write, and not the activation.
func TestHandlerTimeout_LongWriteYieldsItsTurn(t *testing.T) {
	forEachDownload(t, func(t *testing.T, middleware string, isHTTP2 bool) {
		kind := lookupclient.Kind{HandlerTimeout: smallTimeout, Serial: true, QueueTimeout: time.Minute}
		a := startAlbumService(t, kind, middleware, "")
		body := a.open("one Write", isHTTP2)
		a.tasks.Go(func() { readAlbum(body) })
		got := a.sendTo("w1", http.MethodPost, albumPath("one Write"), nil)
		if stops := a.saves.Load() + a.losses.Load(); got != "200 " || stops != 0 {
			t.Errorf("got %q after %d stops, want 200, and no stop", got, stops)
		}
	})
}

// The request arrives long after the timeout, at any point between the handler's slow writes and its pauses.
func TestHandlerTimeout_SlowDownloadYieldsBetweenWrites(t *testing.T) {
	forEachDownload(t, func(t *testing.T, middleware string, isHTTP2 bool) {
		kind := lookupclient.Kind{HandlerTimeout: smallTimeout, Serial: true, QueueTimeout: time.Minute}
		a := startAlbumService(t, kind, middleware, "")
		for i := range 6 {
			body := a.open("flushed pages", isHTTP2)
			a.tasks.Go(func() { readAlbum(body) })
			time.Sleep(smallTimeout + 4*smallStopTimeout + time.Duration(i)*pageTime/2)
			got := a.sendTo("w1", http.MethodPost, albumPath("flushed pages"), nil)
			if losses := a.losses.Swap(0); got != "200 " || losses != 0 {
				t.Errorf("round %d: got %q after %d crashes, want 200, and none", i, got, losses)
			}
		}
	})
}

// countingWriter counts the writes that reach it.
type countingWriter struct {
	http.ResponseWriter
	writes *atomic.Int64
}

func (w countingWriter) Write(p []byte) (int, error) {
	w.writes.Add(1)
	return w.ResponseWriter.Write(p)
}

// Without HandlerTimeout or Deactivate, nothing depends on a download's progress.
func TestDownload_PlainKindWritesInOnePiece(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var writes atomic.Int64
		a := &albumService{fleet: newFleet(t, false)}
		a.configure = func(s *service.Service) {
			s.OnArrival = func(next http.Handler) http.Handler {
				return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) { next.ServeHTTP(countingWriter{w, &writes}, req) })
			}
			s.Host("album", lookupclient.Kind{})
			s.Handle("GET /albums/{key}", "album", func(w http.ResponseWriter, req *http.Request, a *lookupclient.Activation) {
				albumStyles[a.Identity.Key](w, req, "")
			})
		}
		a.start("w1")
		for _, style := range []string{"one Write", "WriteString"} {
			isComplete := readAlbum(a.open(style, false))
			if n := writes.Swap(0); n != 1 || !isComplete {
				t.Errorf("%s: got %d writes (complete: %t), want one", style, n, isComplete)
			}
		}
	})
}

func TestStop_StalledDownloadKeepsTheState(t *testing.T) {
	file := writeAlbum(t)
	forEachDownload(t, func(t *testing.T, middleware string, isHTTP2 bool) {
		a := startAlbumService(t, lookupclient.Kind{}, middleware, file)
		for style := range albumStyles {
			a.open(style, isHTTP2)
			a.stopKey(style)
			if saves := a.saves.Swap(0); saves != 1 {
				t.Errorf("%s: got %d saves, want 1", style, saves)
			}
		}
	})
}

// After a failed write, crypto/tls blocks for another 5s, which is longer than the member waits.
func TestDownload_CutOverTLSKeepsTheState(t *testing.T) {
	web := httptest.NewTLSServer(nil) // for its certificate
	web.Close()
	roots := web.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
	config := &tls.Config{Certificates: web.TLS.Certificates, RootCAs: roots, ServerName: "example.com"}
	for middleware := range albumMiddleware {
		for _, timeout := range []time.Duration{0, smallTimeout} {
			t.Run(fmt.Sprint(middleware, "/HandlerTimeout=", timeout), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					a := startTLSAlbumService(t, lookupclient.Kind{HandlerTimeout: timeout}, middleware, "", config)
					a.open("ServeContent", false)
					time.Sleep(smallTimeout + 5*smallStopTimeout)
					a.stopKey("ServeContent")
					if saves := a.saves.Load(); saves != 1 {
						t.Errorf("got %d saves, want 1", saves)
					}
				})
			})
		}
	}
}

// A handler cannot notice its canceled context within one long write.
func TestStop_LongWritePastHandlerTimeoutKeepsTheState(t *testing.T) {
	file := writeAlbum(t)
	forEachDownload(t, func(t *testing.T, middleware string, isHTTP2 bool) {
		a := startAlbumService(t, lookupclient.Kind{HandlerTimeout: smallTimeout}, middleware, file)
		for _, style := range []string{"one Write", "ServeContent", "ServeFile"} {
			for _, age := range []time.Duration{0, smallTimeout + 3*smallStopTimeout} {
				body := a.open(style, isHTTP2)
				a.tasks.Go(func() { readAlbum(body) })
				time.Sleep(age)
				a.stopKey(style)
				if saves := a.saves.Swap(0); saves != 1 {
					t.Errorf("%s, stopped after %v: got %d saves, want 1", style, age, saves)
				}
			}
		}
	})
}

// No download costs a key its save, however it is written, and whatever the middleware.
func TestStop_SteadyDownload(t *testing.T) {
	file := writeAlbum(t)
	forEachDownload(t, func(t *testing.T, middleware string, isHTTP2 bool) {
		a := startAlbumService(t, lookupclient.Kind{}, middleware, file)
		for style := range albumStyles {
			body := a.open(style, isHTTP2)
			isComplete := make(chan bool, 1)
			a.tasks.Go(func() { isComplete <- readAlbum(body) })
			a.stopKey(style)
			if saves := a.saves.Swap(0); <-isComplete || saves != 1 {
				t.Errorf("%s: got %d saves, want one, and a download that is cut", style, saves)
			}
		}
	})
}

package service_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/placement"
)

// hideWriter is middleware whose writer has no Unwrap, as that of a typical access log.
func hideWriter(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		next.ServeHTTP(struct{ http.ResponseWriter }{w}, req)
	})
}

func serveEndlessDownload(w http.ResponseWriter, _ *http.Request, _ *lookupclient.Activation) {
	part := make([]byte, 1<<20)
	// Virtual time would stop if a forwarder's first flush waited for a write that blocks.
	_, _ = w.Write(part[:8<<10])
	time.Sleep(10 * time.Millisecond)
	for {
		if _, err := w.Write(part); err != nil {
			return
		}
	}
}

// Each function stalls in a transfer for the length of an incident.
var slowClients = map[string]func(f *fleet, arrival, path string){
	"upload": func(f *fleet, arrival, path string) {
		body, client := io.Pipe()
		f.tasks.Go(func() { _, _ = client.Write(make([]byte, 64<<10)) })
		f.tasks.Go(func() { f.sendTo(arrival, http.MethodPut, path, body) })
		time.Sleep(incidentLength)
		_ = client.Close()
	},
	"download": func(f *fleet, arrival, path string) {
		resp := must(f.users.Get("http://" + arrival + ":80" + path + "/file"))
		time.Sleep(incidentLength)
		_ = resp.Body.Close()
	},
}

func TestHandlerTimeout_SlowClientBehindMiddleware(t *testing.T) {
	middleware := map[string]func(*service.Service){
		"Handler": func(s *service.Service) {
			s.Handler = func(routes *http.ServeMux) http.Handler { return hideWriter(routes) }
		},
		"OnArrival": func(s *service.Service) { s.OnArrival = hideWriter },
	}
	for transfer, stall := range slowClients {
		for field, wrap := range middleware {
			for _, arrival := range []string{"w1", "w2"} {
				t.Run(fmt.Sprint(transfer, "/", field, "/", arrival), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						f := newFleet(t, true)
						f.configure = func(s *service.Service) {
							wrap(s)
							s.Handle("/notes/{key}/file", "note", serveEndlessDownload)
							note := s.Member.Kinds["note"]
							note.Serial = false // so that the handler itself waits for the client
							s.Member.Kinds["note"] = note
						}
						f.start("w1")
						f.start("w2")
						path := f.placeOn("w1", 1)[0]
						f.sendTo("w1", http.MethodPost, path, nil)
						stall(f, arrival, path)
						if got := f.sendTo("w1", http.MethodGet, path, nil); got != "200 1" || f.stops.Load() != 0 {
							t.Errorf("got %q after %d stops, want the edit, and no stop", got, f.stops.Load())
						}
					})
				})
			}
		}
	}
}

// A client that reads more slowly than the handler writes still gets the whole download.
func TestHandlerTimeout_SteadyDownloadBehindMiddleware(t *testing.T) {
	// In a turn, the router collects 16 MiB for each write.
	for isSerial, writeBytes := range map[bool]int64{false: 1 << 20, true: 16 << 20} {
		t.Run(fmt.Sprint("serial=", isSerial), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := startFileService(t, lookupclient.Kind{HandlerTimeout: smallTimeout, StopTimeout: smallStopTimeout, Serial: isSerial})
				if took, err := readSteadily(f, writeBytes, func() {}); err != nil {
					t.Errorf("got %v after %v, want the download to continue", err, took)
				}
			})
		})
	}
}

func TestStop_SteadyDownloadBehindMiddleware(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFileService(t, lookupclient.Kind{StopTimeout: smallStopTimeout})
		client := f.cluster.Client()
		took, err := readSteadily(f, 1<<20, func() {
			f.tasks.Go(func() { _ = client.Remove(t.Context(), placement.Identity{Kind: "file", Key: "1"}, 0, nil) })
		})
		if !errors.Is(err, io.ErrUnexpectedEOF) || took < smallStopTimeout {
			t.Errorf("got %v after %v, want a broken connection after StopTimeout", err, took)
		}
	})
}

func startFileService(t *testing.T, kind lookupclient.Kind) *fleet {
	f := newFleet(t, true)
	f.configure = func(s *service.Service) {
		s.OnArrival = hideWriter
		s.Host("file", kind)
		s.Handle("/files/{key}", "file", serveEndlessDownload)
	}
	f.start("w1")
	return f
}

// readSteadily returns an error if a download ends early. Each of the handler's writes blocks for 1.5s.
func readSteadily(f *fleet, writeBytes int64, onResponse func()) (took time.Duration, _ error) {
	resp := must(f.users.Get("http://w1:80/files/1"))
	defer resp.Body.Close()
	onResponse()
	for begin := time.Now(); time.Since(begin) < smallTimeout+4*smallStopTimeout; time.Sleep(1500 * time.Millisecond) {
		if _, err := io.CopyN(io.Discard, resp.Body, writeBytes); err != nil {
			return time.Since(begin), err
		}
	}
	return 0, nil
}

func TestFirstRequest_WriteTimeoutBehindMiddleware(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, false)
		f.configure = func(s *service.Service) { s.OnArrival, s.Server.WriteTimeout = hideWriter, time.Second }
		f.start("w1")
		f.db.pool.Store(newPool(1, 2*time.Second))
		if got := f.send(http.MethodGet, f.newPath("notes"), nil); got != "200 0" {
			t.Errorf("after a load that outlasts the timeout: got %q, want 200", got)
		}
		f.db.pool.Store(nil)
	})
}

package service_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/testing/firstrequest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/service"
)

// unwrappingWriter is the writer of middleware that lets a handler reach the server's.
type unwrappingWriter struct{ http.ResponseWriter }

func (w unwrappingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// preparation is what middleware does before it calls the next handler with the resulting writer.
type preparation func(http.ResponseWriter, *http.Request) http.ResponseWriter

var commonMiddleware = map[string]preparation{
	"none":  func(w http.ResponseWriter, _ *http.Request) http.ResponseWriter { return w },
	"wraps": func(w http.ResponseWriter, _ *http.Request) http.ResponseWriter { return unwrappingWriter{w} },
	"hides": func(w http.ResponseWriter, _ *http.Request) http.ResponseWriter {
		return struct{ http.ResponseWriter }{w}
	},
	"lifts timeouts": func(w http.ResponseWriter, _ *http.Request) http.ResponseWriter {
		firstrequest.LiftTimeouts(w)
		return w
	},
	"lifts timeouts and hides": func(w http.ResponseWriter, _ *http.Request) http.ResponseWriter {
		firstrequest.LiftTimeouts(w)
		return struct{ http.ResponseWriter }{w}
	},
	"parses forms": func(w http.ResponseWriter, req *http.Request) http.ResponseWriter {
		_ = req.ParseForm()
		return w
	},
}

// loadSlowly outlasts the delay after which a router reads the body itself.
func loadSlowly(context.Context, *lookupclient.Activation) error {
	time.Sleep(150 * time.Millisecond)
	return nil
}

var firstRequestKinds = map[string]lookupclient.Kind{
	"plain": {}, "slow": {Activate: loadSlowly}, "serial": {Serial: true, Activate: loadSlowly}, "feed": {Activate: loadSlowly},
}

// A key's first request gives the same result as its second. If a timeout makes it take the hop, it may
// instead give the result of a request that another process forwards, or fail in another way.
func TestFirstRequest_BehavesLikeLaterOnes(t *testing.T) {
	timeouts := map[string]struct{ read, write time.Duration }{
		"no timeout": {}, "ReadTimeout": {read: firstrequest.Timeout}, "WriteTimeout": {write: firstrequest.Timeout},
	}
	for timeoutName, timeout := range timeouts {
		for middlewareName, prepare := range commonMiddleware {
			t.Run(timeoutName+"/"+middlewareName, func(t *testing.T) {
				if testing.Short() && middlewareName != "lifts timeouts" {
					t.Skip("slow under the race detector")
				}
				synctest.Test(t, func(t *testing.T) {
					var app firstrequest.App
					f := newFleet(t, false)
					f.configure = func(s *service.Service) {
						s.Server.ReadTimeout, s.Server.WriteTimeout = timeout.read, timeout.write
						s.Server.Protocols = new(http.Protocols)
						s.Server.Protocols.SetHTTP1(true)
						s.Server.Protocols.SetUnencryptedHTTP2(true)
						hostApp(s, &app, prepare)
					}
					compareFirstRequests(f, &app, func(kind string, isHTTP2 bool) bool {
						return timeout.write > 0 || (timeout.read > 0 && kind == "feed" && isHTTP2)
					})
				})
			})
		}
	}
}

func hostApp(s *service.Service, app *firstrequest.App, prepare preparation) {
	serve := func(w http.ResponseWriter, req *http.Request, _ *lookupclient.Activation) { app.ServeHTTP(w, req) }
	for name, kind := range firstRequestKinds {
		s.Host(name, kind)
		if name != "feed" {
			s.Handle("/"+name+"/{key}", name, serve)
		}
	}
	s.Handler = func(routes *http.ServeMux) http.Handler {
		routes.Handle("/feed/{key}", s.Router().SubscriberHandler(httproute.PathValue("feed", "key"), serve))
		return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) { routes.ServeHTTP(prepare(w, req), req) })
	}
}

func compareFirstRequests(f *fleet, app *firstrequest.App, takesHop func(kind string, isHTTP2 bool) bool) {
	type trial struct {
		path, exchange    string
		isHTTP2, takesHop bool
		first, later      firstrequest.Result
	}
	var trials []*trial
	for kind := range firstRequestKinds {
		for _, isHTTP2 := range []bool{false, true} {
			for _, exchange := range firstrequest.Names(isHTTP2) {
				x := &trial{path: f.newPath(kind), exchange: exchange, isHTTP2: isHTTP2, takesHop: takesHop(kind, isHTTP2)}
				trials = append(trials, x)
			}
		}
	}
	dial := f.newTransport("users").DialContext
	send := func(process string, x *trial) firstrequest.Result {
		return app.Send(dial, x.isHTTP2, fmt.Sprint("http://", process, ":80", x.path), x.exchange)
	}

	f.start("w1") // alone, so that it owns every key
	var running sync.WaitGroup
	for _, x := range trials {
		running.Go(func() { x.first, x.later = send("w1", x), send("w1", x) })
	}
	running.Wait()

	f.start("w2")
	for _, x := range trials {
		running.Go(func() {
			if x.first == x.later {
				return
			}
			haveBothFailed := x.first.HasFailed && x.later.HasFailed
			if x.takesHop && (haveBothFailed || x.first == send("w2", x)) {
				return
			}
			f.t.Errorf("%s at %s, HTTP/2: %t\nthe first request's %s\nthe second's %s", x.exchange, x.path, x.isHTTP2, x.first, x.later)
		})
	}
	running.Wait()
}

// A process cannot reach its own port if its certificate is only for its public name, for example.
func TestFirstRequest_NeedsNoReachableAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, false)
		f.configure = func(s *service.Service) {
			s.Server.WriteTimeout = time.Minute
			s.Member.Address = "w1:99"
			s.Handle("POST /echo/{key}", "room", func(w http.ResponseWriter, req *http.Request, _ *lookupclient.Activation) {
				_, _ = io.Copy(w, req.Body)
			})
		}
		f.start("w1")
		if got, want := f.sendTo("w1", http.MethodPost, "/echo/1", strings.NewReader("hello")), "200 hello"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

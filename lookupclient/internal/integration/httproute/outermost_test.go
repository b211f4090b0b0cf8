package httproute_test

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// masker hides a card's number. A second pass would show as a second bracket.
type masker struct{ http.ResponseWriter }

func (m masker) Write(p []byte) (int, error) {
	_, err := fmt.Fprintf(m.ResponseWriter, "[%s]", bytes.ReplaceAll(p, []byte("4111"), []byte("****")))
	return len(p), err
}

func withMasker(next http.Handler) http.Handler {
	return httproute.Outermost(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { next.ServeHTTP(masker{w}, r) }))
}

// A program may have middleware only on its port for users.
func TestOutermost_ResponsePassesMiddlewareOnce(t *testing.T) {
	for name, wrapForMembers := range map[string]func(http.Handler) http.Handler{
		"the members' port has the middleware": withMasker,
		"it has only Outermost":                httproute.Outermost,
		"it has neither":                       func(h http.Handler) http.Handler { return h },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := raftnodetest.NewNetwork()
				cluster := lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: time.Minute})
				start := func(name, kind string, wrap func(http.Handler) http.Handler) {
					router := &httproute.Router{Client: cluster.Client(), Transport: transportOn(network, name)}
					router.Member = cluster.Join(lookupclient.MemberConfig{
						Name: placement.MemberID(name), Address: name + ":80", Kinds: map[string]lookupclient.Kind{kind: {}},
					})
					handler := router.Handler(func(*http.Request) placement.Identity { return cart("1") },
						func(w http.ResponseWriter, _ *http.Request, _ *lookupclient.Activation) { fmt.Fprint(w, "card 4111") })
					serveOn(t, network, name, &http.Server{Handler: wrap(handler)})
				}
				start("owner", "cart", wrapForMembers)
				start("forwarder", "other", withMasker)

				got, err := read((&http.Client{Transport: transportOn(network, "user")}).Get("http://forwarder:80/"))
				if err != nil || got.body != "[card ****]" || got.header["Berth-Written"] != nil {
					t.Errorf("got %+v and %v, want [card ****] without a header of berth", got, err)
				}
			})
		})
	}
}

// The request must fail before it has an effect, and also in a service that has only one process so far.
func TestOutermost_MissingCallFailsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := raftnodetest.NewNetwork()
		cluster := lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: time.Minute})
		router := &httproute.Router{Client: cluster.Client(), Transport: transportOn(network, "shop")}
		router.Member = cluster.Join(lookupclient.MemberConfig{
			Name: "shop", Address: "shop:80", Kinds: map[string]lookupclient.Kind{"cart": {}},
		})
		handler := router.Handler(func(*http.Request) placement.Identity { return cart("1") },
			func(w http.ResponseWriter, _ *http.Request, _ *lookupclient.Activation) { fmt.Fprint(w, "card 4111") })

		var logged strings.Builder
		serveOn(t, network, "shop", &http.Server{
			ErrorLog: log.New(&logged, "", 0),
			Handler:  http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handler.ServeHTTP(masker{w}, r) }),
		})
		dropContext := func(w http.ResponseWriter, r *http.Request) {
			handler.ServeHTTP(w, r.WithContext(context.Background()))
		}
		serveOn(t, network, "drops-context", &http.Server{Handler: withMasker(http.HandlerFunc(dropContext))})
		for _, host := range []string{"shop", "drops-context"} {
			got, err := read((&http.Client{Transport: transportOn(network, "user")}).Get("http://" + host + ":80/"))
			if err != nil || got.status != http.StatusServiceUnavailable || !strings.Contains(got.body, "httproute.Outermost") {
				t.Errorf("%s: got %+v and %v, want status 503 and the name of the call", host, got, err)
			}
		}
		if !strings.Contains(logged.String(), "httproute.Outermost") {
			t.Errorf("got the log %q, want the name of the call", logged.String())
		}

		// A test's recorder is no middleware.
		recorder := httptest.NewRecorder()
		handler.ServeHTTP(recorder, httptest.NewRequest(http.MethodGet, "/", nil))
		if got := recorder.Body.String(); got != "card 4111" {
			t.Errorf("the recorder got %q, want the handler's response", got)
		}
	})
}

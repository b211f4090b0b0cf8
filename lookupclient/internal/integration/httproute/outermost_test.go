package httproute_test

import (
	"bytes"
	"fmt"
	"net/http"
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

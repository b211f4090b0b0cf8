package httproute_test

import (
	"io"
	"net/http/httptrace"
	"strings"
	"sync"
	"testing"

	"github.com/berth/berth/internal/httpproxy"
	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
)

// The request's connection expires unused, just before the request is written to it.
func TestDo_ConnectionExpires(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("tea", 10_000)
	for name, x := range map[string]struct {
		body        io.Reader
		replayBytes int
		want        string
	}{
		"no body":                 {nil, 0, "1:"},
		"a long body in memory":   {strings.NewReader(long), 0, "1:" + long},
		"a body that is not kept": {io.MultiReader(strings.NewReader("tea")), -1, "1:tea"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newService(t, lookupclient.Kind{}, echo)
			router := &httproute.Router{Client: s.router.Client, Transport: httproute.NewTransport(nil), ReplayBytes: x.replayBytes}
			var first sync.Once
			ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
				first.Do(func() {
					proctest.Await(t, "the connection does not expire", func() bool { return httpproxy.HasExpired(info.Conn) })
				})
			}})
			got, err := post(ctx, router, "1", x.body)
			if handled := s.handled.Load(); got.body != x.want || handled != 1 {
				t.Errorf("got %.20q, %v and %d calls of the handler; want %.20q and one call", got.body, err, handled, x.want)
			}
		})
	}
}

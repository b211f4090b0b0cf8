package httproute_test

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
)

// Each letter of a path is a cart, which calls the next. The paths start together, and form one cycle.
func TestDeadlock(t *testing.T) {
	for _, paths := range [][]string{{"aa"}, {"abca"}, {"ab", "ba"}, {"axb", "byc", "cza"}} {
		t.Run(strings.Join(paths, ","), func(t *testing.T) {
			t.Parallel()
			var s *service
			var holding, tasks sync.WaitGroup
			var deadlocks atomic.Int64
			holding.Add(len(paths))
			s = newService(t, lookupclient.Kind{Serial: true}, func(_ http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
				body, _ := io.ReadAll(r.Body)
				rest, first := strings.CutPrefix(string(body), "^")
				if first {
					holding.Done()
					holding.Wait()
				}
				if rest == "" {
					return
				}
				_, err := post(r.Context(), s.router, rest[:1], strings.NewReader(rest[1:]))
				if errors.Is(err, lookupclient.ErrDeadlock) && errors.Is(err, lookupclient.ErrBusy) && errors.Is(err, httproute.ErrNotHandled) {
					deadlocks.Add(1)
				} else if err != nil {
					t.Error(err)
				}
			})
			for _, path := range paths {
				tasks.Go(func() {
					if _, err := post(t.Context(), s.router, path[:1], strings.NewReader("^"+path[1:])); err != nil {
						t.Error(err)
					}
				})
			}
			tasks.Wait()
			if got := deadlocks.Load(); got != 1 {
				t.Errorf("got %d deadlocks, want 1", got)
			}
		})
	}
}

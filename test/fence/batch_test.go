package fence

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

// cachedList relies on each write to reset its length.
type cachedList struct {
	Items  []string
	length int
}

// Each change of a batch gets the value that Update would give it, and a large one fails alone.
func TestBatch_ChangesAreIndependent(t *testing.T) {
	for isWrapped, wantVersion := range map[bool]string{false: "3", true: "5"} { // the claim uses one
		synctest.Test(t, func(t *testing.T) {
			site := newSite(t, subject{driver: "sqlite"})
			lists := openWith[cachedList](t, site, sqlstate.Options{})
			if write := lists.Write; isWrapped {
				lists.Write = func(ctx context.Context, id placement.Identity, epoch placement.Epoch, v cachedList) error {
					return write(ctx, id, epoch, v)
				}
			}
			c := lookuptest.Start(t, lookuptest.Config{Servers: 1})
			kinds := map[string]lookupclient.Kind{"cart": lists.Kind(lookupclient.Kind{})}
			h := &host{client: c.Client(), member: c.Join(lookupclient.MemberConfig{Name: "m", Kinds: kinds})}
			add := func(ctx context.Context, a *lookupclient.Activation, item string) error {
				_, err := lists.Batch(ctx, a, func(v *cachedList) error {
					if v.length != 0 {
						t.Errorf("a change got the stale length %d", v.length)
					}
					v.Items = append(v.Items, item)
					v.length = len(v.Items)
					return nil
				})
				return err
			}

			var requests sync.WaitGroup
			_, err := h.do(t, 1, func(_ context.Context, a *lookupclient.Activation) error {
				for _, item := range []string{"a", "b", strings.Repeat("x", sqlstate.ValueBytesMax), "c", "d"} {
					requests.Go(func() {
						err := a.Do(t.Context(), func(ctx context.Context, a *lookupclient.Activation) error { return add(ctx, a, item) })
						if errors.Is(err, sqlstate.ErrValue) != (len(item) > 1) {
							t.Errorf("%.10s: got %v, want ErrValue only for the large item", item, err)
						}
					})
					time.Sleep(time.Millisecond)
				}
				return nil
			})
			requests.Wait()
			check(t, err)
			site.wantRows(t, "SELECT version, value FROM berth_state", wantVersion+` {"Items":["a","b","c","d"]}`)
		})
	}
}

//go:build linux

package database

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
)

// cachedList relies on each write to reset its length.
type cachedList struct {
	Items  []string
	length int `json:"-"`
}

// Each change of a batch gets the value that Update would give it, and a large one fails alone.
func TestBatch_ChangesAreIndependent(t *testing.T) {
	for name, setup := range map[string]batchSetup{
		"as opened":   {},
		"wrapped":     {isWrapped: true},
		"KeepWritten": {isWrapped: true, keepsWritten: true},
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, setup.run) })
	}
}

// batchSetup is what a program does to the State of sqlstate.
type batchSetup struct{ isWrapped, keepsWritten bool }

func (s batchSetup) run(t *testing.T) {
	site := newSite(t, subject{driver: "sqlite"})
	lists := openWith[cachedList](t, site, sqlstate.Options{})
	lists.KeepWritten = s.keepsWritten
	if s.isWrapped {
		lists.Store = wrappedStore[cachedList]{lists.Store, func(write func() error) error { return write() }}
	}
	c := lookuptest.Start(t, lookuptest.Config{Servers: 1})
	kinds := map[string]lookupclient.Kind{"cart": lists.Kind(lookupclient.Kind{})}
	h := &host{client: c.Client(), member: c.Join(lookupclient.MemberConfig{Name: "m", Kinds: kinds})}
	add := func(ctx context.Context, a *lookupclient.Activation, item string) error {
		_, err := lists.Batch(ctx, a, func(v *cachedList) error {
			if v.length != 0 && !s.keepsWritten {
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
	// The claim uses one version, and the changes before and after the large one each share another.
	site.wantRows(t, "SELECT version, value FROM berth_state WHERE identity = 'cart/1'", `3 {"Items":["a","b","c","d"]}`)
}

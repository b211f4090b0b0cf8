package placementtest_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/placement/placementtest"
)

// memory is a factory for the in-memory implementation.
var memory = placementtest.Factory{
	New: func(testing.TB) placementtest.Place {
		m := placementtest.NewMemory(5 * time.Second)
		return placementtest.Place{
			Open: func() placementtest.Instance { return placementtest.Instance{Locker: m, Storage: m, Activator: m} }, Host: m.Host,
		}
	},
	Bubble: synctest.Test,
}

func TestMemory(t *testing.T) { placementtest.Run(t, memory) }

// Parallel subtests wait until their parent returns, so Run returns before any case has started.
func TestMemory_Parallel(t *testing.T) {
	var stores atomic.Int64
	f := memory
	f.Parallel = true
	f.New = func(t testing.TB) placementtest.Place {
		stores.Add(1)
		return memory.New(t)
	}
	placementtest.Run(t, placementtest.Failing(f, 1))
	if n := stores.Swap(0); n != 1 {
		t.Errorf("Run created %d stores before it returned, want only the one that it inspects", n)
	}
	t.Cleanup(func() {
		want := len(placementtest.StorageCases()) + len(placementtest.ClusterCases()) + len(placementtest.ActivatorCases())
		if n := int(stores.Load()); n != want {
			t.Errorf("%d cases ran in parallel, want %d", n, want)
		}
	})
}

// The suite also passes if one call in five fails.
func TestMemory_CallsFail(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for seed := range uint64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { placementtest.Run(t, placementtest.Failing(memory, seed)) })
	}
}

// A Resolver on top of Memory passes the Activator cases.
func TestResolver(t *testing.T) {
	resolving := placementtest.Factory{
		New: func(t testing.TB) placementtest.Place {
			p, hosts := memory.New(t), placementtest.NewHosts()
			return placementtest.Place{
				Open: func() placementtest.Instance {
					i := p.Open()
					return placementtest.Instance{Activator: placementtest.NewResolver(i.Locker, i.Storage, hosts)}
				},
				Host: hosts.Add,
			}
		},
		Bubble: synctest.Test,
	}
	placementtest.Run(t, resolving)
	t.Run("calls fail", func(t *testing.T) { placementtest.Run(t, placementtest.Failing(resolving, 1)) })
}

func TestNewMemory_PanicsOutOfRange(t *testing.T) {
	for _, stale := range []time.Duration{0, -1, time.Minute} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("NewMemory(%v) did not panic", stale)
				}
			}()
			placementtest.NewMemory(stale)
		}()
	}
}

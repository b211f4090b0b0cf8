package workload

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
)

// crashingDatabase calls crash after each write of a deadline.
type crashingDatabase struct {
	*CounterStore
	crash func()
}

func (d crashingDatabase) Store(name, writer string, token, value uint64) error {
	defer d.crash()
	return d.CounterStore.Store(name, writer, token, value)
}

type discardingJournal struct{ TimedJournal }

func (discardingJournal) Record(history.Event) {}

// A member dies right after it has stored a deadline. Another member handles that deadline.
func TestTimers_CrashAfterWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, store := lookuptest.Start(t, lookuptest.Config{Servers: 1}), NewCounterStore(discardingJournal{})
		kinds := func(name string, db CounterDatabase) map[string]lookupclient.Kind {
			return map[string]lookupclient.Kind{history.TimerKind: TimerKind(name, db, time.Now)}
		}
		if store.CloseTimers() == nil {
			t.Error("CloseTimers has succeeded without a deadline")
		}
		unwritten, written := context.WithCancel(t.Context())
		defer written()
		first := cluster.Join(lookupclient.MemberConfig{Name: "m1", Kinds: kinds("m1", crashingDatabase{store, func() {
			written()
			time.Sleep(time.Second)
		}})})
		PlaceTimers(unwritten, cluster.Client(), func() bool { return false })
		first.Close()
		cluster.Join(lookupclient.MemberConfig{Name: "m2", Kinds: kinds("m2", store)})
		time.Sleep(20 * time.Second)
		if err := store.CloseTimers(); err != nil {
			t.Error(err)
		}
		if store.Store("timer/late", "m2", 1, 2) == nil {
			t.Error("the store has accepted a deadline after CloseTimers")
		}
	})
}

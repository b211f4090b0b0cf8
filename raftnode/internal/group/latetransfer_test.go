package group_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/rafttransport"
	"github.com/berth/berth/raftnode/internal/storage"
)

// A transfer of the leadership was given up, since the other server was cut off as it began. When
// the network is back, and all have gone on for a while, the message that asks that server to stand
// for election must not end the tenure of a leader that is well.
func TestGroup_TransferThatWasGivenUp_ComesLate_TenureGoesOn(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		victim := c.others(l)[0]
		l.mustPropose(join("m"))
		c.agree()
		err := l.group.Transfer(context.Background(), victim.name, func(context.Context) (uint64, error) {
			at := victim.group.View().Index
			if at >= l.group.View().Index {
				c.isolate(victim, true)
			}
			return at, nil
		})
		var unknown *group.UnknownError
		if !errors.As(err, &unknown) {
			t.Fatalf("transfer: %v", err)
		}
		time.Sleep(4 * time.Second) // TCP sends it again after 0.2, 0.6, 1.4, 3.0 and 6.2 s
		c.isolate(victim, false)
		l.mustPropose(join("m"))
		c.agree()
		tenure := l.group.Tenure()
		if tenure == nil {
			t.Fatal("it does not lead")
		}
		time.Sleep(20 * time.Second)
		if l.group.Tenure() != tenure {
			t.Errorf("%s led, and %s leads now", l.name, c.leader(nil).name)
		}
	})
}

// A server that is being started, and reads its log, is asked to stand for election. When it has
// read it, that has been given up.
func TestGroup_AskedToStandWhileItOpens_TenureGoesOn(t *testing.T) {
	var log *slowReads
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		victim := c.others(l)[0]
		c.agree()
		tenure := l.group.Tenure()
		victim.kill()
		c.rules.add(&rule{to: victim.name, kinds: []group.Message{rafttransport.Heartbeat, rafttransport.Append}, drop: true}) // nothing is to come before
		go func() {
			time.Sleep(time.Millisecond)
			for range 4 { // three connections may have been kept, and are broken
				_ = l.group.TimeoutNow(victim.name)
			}
			c.rules.clear()
			time.Sleep(c.timing.Election / 2)
			close(log.goOn)
		}()
		victim.start()
		time.Sleep(2 * time.Second)
		if l.group.Tenure() != tenure {
			t.Errorf("%s led, and %s leads now", l.name, c.leader(nil).name)
		}
	}, withConfig(func(c *group.Config) {
		log = &slowReads{LogStore: c.Stores.Log, goOn: make(chan struct{})}
		last, _ := log.LastIndex()
		log.index.Store(last) // zero, but for who is started again
		c.Stores.Log = storage.NewLog(log, c.Stores.Log.Close, "memory", storage.NewGuard(time.Minute, func(err error) { t.Error(err) }))
	}))
}

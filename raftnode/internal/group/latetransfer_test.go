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

// A leadership transfer is abandoned because its target is partitioned as it starts. When the
// TimeoutNow request arrives long after the network has healed, it must not depose a healthy
// leader.
func TestTimeoutNow_LateArrivalIsIgnored(t *testing.T) {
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
			t.Fatalf("Transfer = %v, want an UnknownError", err)
		}
		time.Sleep(4 * time.Second) // TCP retransmits after 0.2, 0.6, 1.4, 3.0 and 6.2 s
		c.isolate(victim, false)
		l.mustPropose(join("m"))
		c.agree()
		tenure := l.group.Tenure()
		if tenure == nil {
			t.Fatal("setup: the leader lost its tenure")
		}
		time.Sleep(20 * time.Second)
		if l.group.Tenure() != tenure {
			t.Errorf("the tenure of %s ended and %s leads, want no change", l.name, c.leader(nil).name)
		}
	})
}

// A server gets a TimeoutNow request while it reads its log at startup. By the time it has
// finished, the transfer has been abandoned.
func TestTimeoutNow_IgnoredDuringStartup(t *testing.T) {
	var log *slowReads
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		victim := c.others(l)[0]
		c.agree()
		tenure := l.group.Tenure()
		victim.kill()
		c.rules.add(&rule{to: victim.name, kinds: []group.Message{rafttransport.Heartbeat, rafttransport.Append}, drop: true}) // so that nothing else arrives first
		go func() {
			time.Sleep(time.Millisecond)
			for range 4 { // up to three pooled connections are broken
				_ = l.group.TimeoutNow(victim.name)
			}
			c.rules.clear()
			time.Sleep(c.timing.Election / 2)
			close(log.resume)
		}()
		victim.start()
		time.Sleep(2 * time.Second)
		if l.group.Tenure() != tenure {
			t.Errorf("the tenure of %s ended and %s leads, want no change", l.name, c.leader(nil).name)
		}
	}, withConfig(func(c *group.Config) {
		log = &slowReads{LogStore: c.Stores.Log, resume: make(chan struct{})}
		last, _ := log.LastIndex()
		log.index.Store(last) // zero except after a restart
		c.Stores.Log = storage.NewLog(log, c.Stores.Log.Close, "memory", storage.NewGuard(time.Minute, func(err error) { t.Error(err) }))
	}))
}

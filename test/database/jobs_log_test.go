//go:build linux

package database

import (
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// The team of the receiver must deploy the handler, and may not see the sender's log.
func TestJobs_ReceiverLogsMissingName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNotary(t, subject{name: "Open", driver: "sqlite"})
		n.site.admin.SetMaxOpenConns(1)
		log := lineCounter{text: "cannot apply a message"}
		r := n.newRelease()
		r.notes.EnableJobs()
		r.service.Client.Logger = slog.New(slog.NewTextHandler(&log, nil))
		n.start(r)

		sender := n.newKey(t)
		sender.change(send(n.newKey(t), "message"))
		time.Sleep(9 * time.Second)
		if got := log.count.Load(); got != 1 {
			t.Errorf("got %d lines of the receiver, want 1", got)
		}
	})
}

// lineCounter counts the lines of a log that have a text.
type lineCounter struct {
	text  string
	count atomic.Int64
}

func (c *lineCounter) Write(line []byte) (int, error) {
	if strings.Contains(string(line), c.text) {
		c.count.Add(1)
	}
	return len(line), nil
}

package raftnode

import (
	"path/filepath"

	"github.com/berth/berth/internal/throttle"
	"github.com/berth/berth/raftnode/internal/api/stoplog"
)

// historyMiBMax limits Config.HistoryMiB, because one call may read all files.
const historyMiBMax = 8192

// stopLog returns the record of how placements ended, or nil if the server keeps none.
func (c *Config) stopLog() *stoplog.Log {
	if c.HistoryMiB == 0 {
		return nil
	}
	return stoplog.New(filepath.Join(c.DataDir, "history"), c.HistoryMiB)
}

// recordStops writes that record until the server stops.
func (n *Node) recordStops() {
	if n.api.Stops == nil {
		return
	}
	warnings := throttle.New[struct{}](logInterval)
	n.api.Stops.Follow(n.ctx, n.group().Events(), func(err error) {
		if warnings.Allow(struct{}{}) {
			n.config.Logger.Warn("the history on disk lacks some events", "error", err)
		}
	})
}

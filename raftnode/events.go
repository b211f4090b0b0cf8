package raftnode

import (
	"io"

	"github.com/berth/berth/raftnode/internal/api/pastevents"
)

// loadEvents reads the past events from the data directory. Call it before Raft starts. Without them
// the past events have a gap up to the snapshot, so no error stops the server.
func (n *Node) loadEvents() {
	contents, err := n.dir.LoadEvents(pastevents.FileBytesMax)
	if err == nil && contents != nil {
		err = n.api.PastEvents.Load(contents, n.Cluster())
	}
	if err != nil {
		n.config.Logger.Warn("ignoring the file of past events; this server's list of events may have a gap", "error", err)
	}
}

// saveEvents writes the past events to the data directory. It precedes each snapshot, because a
// restart rebuilds only the events after the snapshot.
func (n *Node) saveEvents() {
	cluster := n.Cluster()
	if err := n.dir.SaveEvents(func(w io.Writer) error { return n.api.PastEvents.Save(w, cluster) }); err != nil {
		n.config.Logger.Warn("cannot save the past events; after a restart, this server's list of events will have a gap", "error", err)
	}
}

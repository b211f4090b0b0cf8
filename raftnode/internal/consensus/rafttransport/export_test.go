package rafttransport

import "github.com/hashicorp/raft"

// UncachedLog returns the log as Raft reads it after a compaction has emptied the cache.
func (t *Transport) UncachedLog() raft.LogStore { return t.async }

// Package levels determines which feature levels the servers of a cluster support.
//
// Each server announces its highest level when it registers. Until then, its version is unknown. A
// [Census] keeps the two cases apart: a call waits for a server that has not registered, but not for
// one that is too old. Package membership raises the level, and package api reports it.
package levels

import (
	"maps"
	"slices"

	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/snapshot"
)

// Census holds the highest feature level of each server, by name. The level is zero if the server
// has not registered.
type Census map[string]uint32

// Take returns the census of the servers that are registered in v or are in Raft's configuration.
// That includes non-voters, because they also apply the log.
func Take(v *snapshot.View, configuration []raftgroup.Server) Census {
	c := Census{}
	for _, s := range configuration {
		c[s.Name] = 0
	}
	for s := range v.Servers() {
		if !s.Removed {
			c[s.Name] = s.FeatureLevel
		}
	}
	return c
}

// Common returns the highest level that all servers are known to support, or zero.
func (c Census) Common() uint32 {
	if len(c) == 0 {
		return 0
	}
	return slices.Min(slices.Collect(maps.Values(c)))
}

// Newest returns the highest level that any server supports.
func (c Census) Newest() (newest uint32) {
	for _, level := range c {
		newest = max(newest, level)
	}
	return newest
}

// Below returns the sorted names of the servers that are not known to support a level.
func (c Census) Below(level uint32) (names []string) {
	for name, supported := range c {
		if supported < level {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Unregistered returns the sorted names of the servers whose level is unknown.
func (c Census) Unregistered() []string { return c.Below(1) }

// RulesOut reports whether a server has registered with a version that lacks a level.
func (c Census) RulesOut(level uint32) bool {
	for _, supported := range c {
		if supported != 0 && supported < level {
			return true
		}
	}
	return false
}

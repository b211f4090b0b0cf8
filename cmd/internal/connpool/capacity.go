package connpool

import "sync/atomic"

// hitsOfLimit is how many hits prove a limit. One pause of an event loop causes two: a stall, and the
// return to the peak after it.
const hitsOfLimit = 3

// capacity learns whether the service limits its connections, as one with a thread for each does.
// An event loop accepts ever more connections, while threads always stop at the same number.
//
// The pool's mutex guards all fields but held.
type capacity struct {
	held atomic.Int64 // open connections that have had a response
	peak int64        // of held
	hits int          // how often a new connection has waited at that peak
}

// add counts a connection that the service has served, while others may still be waiting.
func (c *capacity) add(waiting int) {
	held := c.held.Add(1)
	if held > c.peak {
		c.peak, c.hits = held, 0
	} else if waiting > 0 {
		c.recordWait()
	}
}

func (c *capacity) remove() { c.held.Add(-1) }

// recordWait records that a new connection is waiting.
func (c *capacity) recordWait() {
	if c.held.Load() == c.peak {
		c.hits++
	}
}

// lacksRoom reports whether the service has shown a limit, and the waiting connections exceed it.
func (c *capacity) lacksRoom(waiting int) bool {
	return c.hits >= hitsOfLimit && c.held.Load()+int64(waiting) > c.peak
}

package leader

import (
	"sync"

	"github.com/berth/berth/placement"
)

// unknownMax is the size of one generation of UnknownIdentities.
const unknownMax = 8192

// UnknownIdentities holds the latest placements whose owners have reported that the identity does
// not exist, for the calls that wait for them. A call that misses its record places the identity
// again. It is safe for concurrent use, and the zero value is empty.
type UnknownIdentities struct {
	mu            sync.Mutex
	recent, older map[placement.Identity]placement.Epoch
}

// Add records the report about the placement of id under epoch.
func (u *UnknownIdentities) Add(id placement.Identity, epoch placement.Epoch) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.recent == nil || len(u.recent) == unknownMax {
		u.older = u.recent
		u.recent = map[placement.Identity]placement.Epoch{}
	}
	u.recent[id] = epoch
}

// Since reports whether there is a report about id under epoch, or under a later one.
func (u *UnknownIdentities) Since(id placement.Identity, epoch placement.Epoch) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return epoch != 0 && max(u.recent[id], u.older[id]) >= epoch
}

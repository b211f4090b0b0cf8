package displaced

import (
	"time"

	"github.com/zeebo/xxh3"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
)

const (
	// halfMax is the maximum number of identities in each half of a recentSet. Both halves together then
	// take less than 20 MB.
	halfMax = 400_000
	// retention is the time after which an identity may be forgotten. If no caller has needed it for
	// so long, its next activation is as good as new.
	retention = 10 * time.Minute
)

// recentSet is a set of identities that forgets the older half when the newer half is full, or as old
// as retention. It stores hashes, so long keys cost nothing. A collision only changes a hint.
type recentSet struct {
	newer, older map[uint64]struct{}
	rotateAt     lease.Instant // zero until expire has seen the newer half
}

func hashOf(id placement.Identity) uint64 {
	return xxh3.HashStringSeed(id.Key, xxh3.HashString(id.Kind))
}

func (s *recentSet) len() int { return len(s.newer) + len(s.older) }

func (s *recentSet) has(id placement.Identity) bool {
	hash := hashOf(id)
	_, inNewer := s.newer[hash]
	_, inOlder := s.older[hash]
	return inNewer || inOlder
}

func (s *recentSet) add(id placement.Identity) {
	if len(s.newer) == halfMax {
		s.rotate()
	}
	if s.newer == nil {
		s.newer = map[uint64]struct{}{}
	}
	s.newer[hashOf(id)] = struct{}{}
}

func (s *recentSet) remove(id placement.Identity) {
	hash := hashOf(id)
	delete(s.newer, hash)
	delete(s.older, hash)
}

// expire forgets each identity between one and two retentions after it was added.
func (s *recentSet) expire(now lease.Instant) {
	if s.rotateAt != 0 && now >= s.rotateAt {
		s.rotate()
	}
	if s.rotateAt == 0 {
		s.rotateAt = now.Add(retention)
	}
}

func (s *recentSet) rotate() { *s = recentSet{older: s.newer} }

package apimsg

import (
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// SettledResults builds the compact form of the responses that name a settled placement. Most of
// such a response describes the owner, which many of them share.
type SettledResults struct {
	// Room is the expected number of results.
	Room int
	// Message is nil until there is a result.
	Message *apiv1.SettledResults

	templates map[templateKey]uint32
}

// templateKey is what a template says about an entry. It has no padding, so it is quick to hash.
type templateKey struct {
	owner placement.Incarnation
	rest  uint64
}

// Add appends a result.
func (s *SettledResults) Add(id uint64, e placement.Entry, owner *placement.Member, created bool) {
	if s.Message == nil {
		n := s.Room
		s.templates, s.Message = map[templateKey]uint32{}, &apiv1.SettledResults{
			Ids: make([]uint64, 0, n), Epochs: make([]uint64, 0, n), TemplateIndexes: make([]uint32, 0, n), Created: make([]bool, 0, n),
		}
	}
	m := s.Message
	m.Ids, m.Epochs, m.Created = append(m.Ids, id), append(m.Epochs, uint64(e.Epoch)), append(m.Created, created)
	key := templateKey{e.Owner, uint64(e.Attempt)<<32 | uint64(e.Reason)<<1}
	if e.Draining {
		key.rest |= 1
	}
	index, ok := s.templates[key]
	if !ok {
		shared := placement.Entry{Phase: e.Phase, Owner: e.Owner, Draining: e.Draining, Attempt: e.Attempt, Reason: e.Reason}
		index = uint32(len(m.Templates))
		s.templates[key], m.Templates = index, append(m.Templates, Placement(placement.Identity{}, shared, owner))
	}
	m.TemplateIndexes = append(m.TemplateIndexes, index)
}

package api

import (
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/apimsg"
)

// settledResults builds the compact form of the responses that name a settled placement. Most of
// such a response describes the owner, which many of them share.
type settledResults struct {
	message   *apiv1.SettledResults
	templates map[placement.Entry]uint32 // by entry without its epoch
}

// newSettledResults returns a builder with room for n results.
func newSettledResults(n int) settledResults {
	return settledResults{templates: map[placement.Entry]uint32{}, message: &apiv1.SettledResults{
		Ids: make([]uint64, 0, n), Epochs: make([]uint64, 0, n), TemplateIndexes: make([]uint32, 0, n), Created: make([]bool, 0, n),
	}}
}

func (s *settledResults) add(call uint64, e placement.Entry, owner *placement.Member, created bool) {
	m := s.message
	m.Ids, m.Epochs, m.Created = append(m.Ids, call), append(m.Epochs, uint64(e.Epoch)), append(m.Created, created)
	shared := placement.Entry{Phase: e.Phase, Owner: e.Owner, Draining: e.Draining, Attempt: e.Attempt, Reason: e.Reason}
	index, ok := s.templates[shared]
	if !ok {
		index = uint32(len(m.Templates))
		s.templates[shared], m.Templates = index, append(m.Templates, apimsg.Placement(placement.Identity{}, shared, owner))
	}
	m.TemplateIndexes = append(m.TemplateIndexes, index)
}

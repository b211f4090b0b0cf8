package pipeline

import (
	"github.com/berth/berth/internal/callgroup"
	"github.com/berth/berth/lookupclient/apiv1"
)

const (
	// batchBytesMax is the size of its calls' names at which a batch takes no more calls.
	batchBytesMax = 256 << 10
	// groupsSearched is how many of a batch's latest groups a call may join.
	groupsSearched = 8
)

// batch is the content of one message to the server.
type batch struct {
	groups    []*group
	calls     int // in all groups
	nameBytes int
	cancel    []uint64
	due       bool // it has waited long enough for more calls
}

// group is the calls of one batch that have the same method and options.
type group struct {
	callgroup.Builder // empty once it is sent, and for a lone call

	id    uint64
	calls []*Call // by position; nil for those that have their outcome
	left  int     // calls without an outcome
}

func (g *group) add(c *Call) {
	c.id = g.id + uint64(len(g.calls))
	g.calls, g.left = append(g.calls, c), g.left+1
}

func (b *batch) full() bool {
	return max(b.calls, len(b.cancel)) >= apiv1.BatchMax || b.nameBytes >= batchBytesMax
}

// groupFor returns a group that a request can join, or nil.
func (b *batch) groupFor(request any) *group {
	for i := len(b.groups) - 1; i >= max(0, len(b.groups)-groupsSearched); i-- {
		if b.groups[i].Matches(request) {
			return b.groups[i]
		}
	}
	return nil
}

// message returns the message for a server. If that server does not accept groups, the message has
// the ordinary calls that they stand for.
func (b *batch) message(acceptsGroups bool) *apiv1.CallBatch {
	m := &apiv1.CallBatch{Cancel: b.cancel}
	for _, g := range b.groups {
		if acceptsGroups {
			m.Groups = append(m.Groups, g.Message)
		} else {
			calls, _ := callgroup.Open(g.Message) // a builder's message is well formed
			for i := range calls.Len() {
				m.Calls = append(m.Calls, calls.Call(i))
			}
		}
		g.Builder = callgroup.Builder{}
	}
	return m
}

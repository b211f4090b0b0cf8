package runner

import (
	"testing"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// A State's report can be so late that an ended activation gets its queue after the next one has.
func TestNewQueue_KeepsLatestActivation(t *testing.T) {
	r, id := NewRunner(Config{}), jobrow.IdentityOf(chat)
	current := r.NewQueue(id, 2, nil)
	earlier := r.NewQueue(id, 1, nil)
	want(t, "the queue after a late one has opened", r.QueueOf(id), current)
	earlier.Close()
	want(t, "the queue after the late one has closed", r.QueueOf(id), current)

	next := r.NewQueue(id, 3, nil)
	current.Close()
	want(t, "the queue of the next activation", r.QueueOf(id), next)
	next.Close()
	want(t, "the queue after all have closed", r.QueueOf(id), nil)
}

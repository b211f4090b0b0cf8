package check

import (
	"io"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// visualizeTimeout limits each search that Visualize runs.
const visualizeTimeout = 10 * time.Second

// Visualize writes porcupine's HTML visualization of a linearizability violation, shrunk as far as
// possible. subject is an identity, or "lock NAME" for a lock. If it finds no violation for
// subject, Visualize writes nothing and returns false.
func Visualize(h *history.History, subject string, w io.Writer) (bool, error) {
	p, ok := partitionOf(h, subject)
	if !ok || porcupine.CheckOperationsTimeout(p.Model, p.Ops, visualizeTimeout) != porcupine.Illegal {
		return false, nil
	}
	p.Ops = shrink(p, time.Now().Add(visualizeTimeout))
	clients := map[string]int{}
	for i := range p.Ops {
		x := &p.Ops[i]
		name := ""
		if op := opOf(x.Input); op != nil {
			name = op.Client
		}
		if _, seen := clients[name]; !seen {
			clients[name] = len(clients)
		}
		x.ClientId = clients[name]
		x.Return = min(x.Return, h.Last+1) // an open-ended interval cannot be drawn
	}
	_, info := porcupine.CheckOperationsVerbose(p.Model, p.Ops, visualizeTimeout)
	return true, porcupine.Visualize(p.Model, info, w)
}

// partitionOf returns the partition for subject, and whether subject has any operations.
func partitionOf(h *history.History, subject string) (Partition, bool) {
	if name, ok := strings.CutPrefix(subject, "lock "); ok {
		var list []*history.Op
		permits := 0
		for i := range h.Ops {
			if op := &h.Ops[i]; op.Lock == name {
				list = append(list, op)
				permits = max(permits, int(op.Permits))
			}
		}
		return lockPartition(name, list, permits, firstDisruption(h)), len(list) > 0
	}
	_, by := byIdentity(h)
	list := by[subject]
	return identityPartition(subject, list, firstDisruption(h), func(*epochInfo) {}), len(list) > 0
}

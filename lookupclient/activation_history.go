package lookupclient

import (
	"slices"

	"github.com/berth/berth/lookupclient/internal/jobhook"
)

// loadedRow is an activation with a State, and what the database has confirmed to it.
type loadedRow struct {
	activation *Activation
	confirmed  *jobhook.Confirmed
}

// loadedRows returns up to limit activations of some kinds that serve their values, or are about to. Any goroutine may
// call it.
func (t *activationTable) loadedRows(kinds []string, limit int) (loaded []loadedRow) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for id, a := range t.activations {
		if s := a.state(); (s != stateConfirming && s != stateActive) || !slices.Contains(kinds, id.Kind) || a.cell == nil {
			continue
		}
		if loaded = append(loaded, loadedRow{a, a.cell.confirmedRows()}); len(loaded) == limit {
			break
		}
	}
	return loaded
}

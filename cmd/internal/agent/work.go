package agent

import (
	"log/slog"

	"github.com/berth/berth/internal/keywork"
)

// This file describes the service's States to the member's [keywork.Host], which does their stored work.

// workConfig returns the configuration of the host. tableIDs has the IDs of the open tables, by kind.
func (r *run) workConfig(tableIDs map[string]string) keywork.Config {
	config := keywork.Config{
		Kinds: map[string]keywork.Kind{},
		Log:   func() *slog.Logger { return r.report.log },
	}
	for _, kind := range r.table.Kinds {
		config.Kinds[kind] = keywork.Kind{TableID: tableIDs[kind]}
	}
	return config
}

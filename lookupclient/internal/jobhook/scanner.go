package jobhook

import (
	"context"

	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/placement"
)

// Scanner is what a sweep and the command berth job need of a State's table, which may have several kinds.
type Scanner interface {
	sweep.Marks
	History
	// Scan reads the page of a kind's rows that follows a key, or the first page. It claims no row, and decodes no
	// value. next is the page's last key, or "" if no page follows.
	Scan(ctx context.Context, kind, after string) (rows []ScannedRow, next string, _ error)
	// Header returns the JSON of one row's header, or "" if there is none. It does not claim the row.
	Header(ctx context.Context, id placement.Identity) (string, error)
}

// ScannedRow is a row that is not empty.
type ScannedRow struct {
	Key      string
	Header   string // JSON; empty if the row has none
	HasValue bool
}

package clientcmd

import (
	"time"

	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient/apiv1"
)

// placementColumns adds the CSV header of placements, and further columns.
//
// There is no column for the key alone. It would need an escape against formulas, and a spreadsheet
// would turn 007 into 7. Either would make --stdin act on another identity.
func placementColumns(r *output.Records, more ...any) {
	columns := []any{"identity", "kind", "phase", "member", "address", "epoch", "stopping", "reason", "attempt"}
	r.Row(append(columns, more...)...)
}

// placementRecord adds a row for [placementColumns].
func placementRecord(r *output.Records, p *apiv1.Placement, more ...any) {
	epoch := any(p.Epoch)
	if p.Epoch == 0 {
		epoch = ""
	}
	cells := []any{p.Kind, phaseText(p.Phase), p.Member, p.Address, epoch, p.Draining, p.Reason, p.Attempt}
	r.IdentityRow(p.Kind, p.Key, append(cells, more...)...)
}

// needsHeader reports whether the header is still to be printed, and records that it is printed now.
func (l *listCmd) needsHeader() bool {
	needed := !l.header && !l.noHeaders
	l.header = true
	return needed
}

func (l *listCmd) pageRecords(r *output.Records, page []*apiv1.Placement) {
	ifUnsettled := func(cell string) []any {
		if l.req.Unsettled {
			return []any{cell}
		}
		return nil
	}
	if l.needsHeader() {
		placementColumns(r, ifUnsettled("since")...)
	}
	for _, p := range page {
		since := ""
		if p.Since != nil {
			since = p.Since.AsTime().Format(time.RFC3339Nano)
		}
		placementRecord(r, p, ifUnsettled(since)...)
	}
}

func (l *listCmd) keptRecords(r *output.Records, page []*apiv1.KeptIdentity) {
	if l.needsHeader() {
		placementColumns(r, "waits_for")
	}
	for _, k := range page {
		placementRecord(r, k.Placement, k.WaitsFor)
	}
}

// printRecords prints the placements that were found as CSV, after the header if it is the first call.
func (l *lookupCmd) printRecords(found ...*apiv1.Placement) error {
	return l.Printer.CSV(func(r *output.Records) {
		if !l.header {
			placementColumns(r)
			l.header = true
		}
		for _, p := range found {
			placementRecord(r, p)
		}
	})
}

package snapshot

import (
	"iter"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot/internal/snapshotpb"
)

// KindTable is what the cluster knows of the database table in which an application stores a kind.
// The members report it, and check their tables against it.
type KindTable struct {
	// ID identifies the table. It is empty until a member has reported one.
	ID string
	// IsAccepted indicates that an operator has set ID, and that no member has reported it since.
	// Until one does, the table may still belong to another cluster.
	IsAccepted bool
	// Stamp is the highest number that a member has stored in the table. A table with a lower one has
	// gone back in time.
	Stamp uint64
	// LostWritesAt is when a member last reported that the database had lost confirmed writes, in Unix
	// milliseconds, or zero.
	LostWritesAt uint64
}

// ValidateTableID checks that id can be a [KindTable.ID]. A member also announces the ID in a label.
func ValidateTableID(id string) error { return placement.ValidateText(id, placement.LabelBytesMax) }

// KindTable returns the record of a kind's table, which is zero if nothing was reported.
func (v *View) KindTable(kind string) KindTable {
	t, _ := v.kindTables.get(kind)
	return t
}

// KindTables yields the records that are not zero, in the order of their kinds.
func (v *View) KindTables() iter.Seq2[string, KindTable] { return v.kindTables.all() }

// SetKindTable replaces the record of a registered kind's table.
func (e *Editor) SetKindTable(kind string, t KindTable) {
	if t == (KindTable{}) {
		e.v.kindTables = e.v.kindTables.without(kind)
	} else {
		e.v.kindTables = e.v.kindTables.with(kind, t)
	}
}

func (t KindTable) fold(x uint64) uint64 {
	x = fold(fold(foldText(x, t.ID), t.Stamp), t.LostWritesAt)
	if t.IsAccepted {
		x++
	}
	return x
}

// message returns nil for the zero record, so that a state below feature level 9 has no such field.
func (t KindTable) message() *snapshotpb.KindTable {
	if t == (KindTable{}) {
		return nil
	}
	return &snapshotpb.KindTable{Id: t.ID, Accepted: t.IsAccepted, Stamp: t.Stamp, LostWritesMs: t.LostWritesAt}
}

func kindTableOf(m *snapshotpb.KindTable) KindTable {
	return KindTable{ID: m.GetId(), IsAccepted: m.GetAccepted(), Stamp: m.GetStamp(), LostWritesAt: m.GetLostWritesMs()}
}

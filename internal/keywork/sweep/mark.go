package sweep

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/berth/berth/placement"
)

// This file has the mark: a row of the application's table that records to which cluster the rows of a kind belong.
// Each restore of berth creates a cluster with a new ID. So in a restored cluster, a mark with another ID shows that alarms
// may be missing. In any other cluster, it shows that the table is a copy, or is the wrong one.

// MarkRow returns the identity column of a kind's mark. Like berth-table-id, it has no slash, so it is no identity.
// Each kind has its own mark, because the kinds of one table can belong to different services and clusters.
func MarkRow(kind string) string { return "berth-sweep-" + kind }

// Row is the stored form of a mark. The table does not interpret it.
type Row struct {
	Version int64  `json:"version"`
	Value   string `json:"value"`
}

// Marks stores the marks of a table.
type Marks interface {
	// ReadMark returns the row with that name, and first inserts one if there is none.
	ReadMark(ctx context.Context, name string) (Row, error)
	// WriteMark stores row.Value and raises the version by one, if the stored version is still row.Version.
	WriteMark(ctx context.Context, name string, row Row) (isWritten bool, _ error)
}

// mark is the value of a [Row].
type mark struct {
	Cluster string `json:"cluster"`
	// Sweeper is the member that is sweeping for that cluster. It is zero once the sweep has finished.
	Sweeper placement.Incarnation `json:"sweeper,omitzero,string"`
	// After is the key up to which the sweep has succeeded. It is stored in base64, which a column of any type can hold.
	After []byte `json:"after,omitempty"`
	// IsQuick indicates that the sweep wakes only the keys that certainly lack an alarm. It then stores no progress.
	IsQuick bool `json:"quick,omitempty"`
}

// parseMark returns the zero mark for the value of a new row. An application's trigger may have chosen that value.
func parseMark(value string) mark {
	var m mark
	if json.Unmarshal([]byte(value), &m) != nil {
		return mark{}
	}
	return m
}

func (m mark) String() string {
	text, _ := json.Marshal(m) // all its fields can be encoded
	return string(text)
}

// readMark returns the row of a kind's mark.
func readMark(ctx context.Context, marks Marks, kind string) (Row, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	row, err := marks.ReadMark(ctx, MarkRow(kind))
	if err != nil {
		return Row{}, fmt.Errorf("read the row %s: %w", MarkRow(kind), err)
	}
	return row, nil
}

// writeMark replaces a row that readMark has returned, and returns the new row. It fails with errNotSweeper if another
// member has written the mark since.
func writeMark(ctx context.Context, marks Marks, kind string, old Row, m mark) (Row, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	isWritten, err := marks.WriteMark(ctx, MarkRow(kind), Row{Version: old.Version, Value: m.String()})
	if err != nil {
		return Row{}, fmt.Errorf("write the row %s: %w", MarkRow(kind), err)
	}
	if !isWritten {
		return Row{}, errNotSweeper
	}
	return Row{Version: old.Version + 1, Value: m.String()}, nil
}

// Owner is a cluster, and the member that acts for it.
type Owner struct {
	Cluster string
	Member  placement.Incarnation
}

// Own makes a kind's mark name a cluster. If the mark names an unrelated cluster, and mayTakeOver is false, Own leaves it
// alone, and returns that cluster's ID.
//
// A restored cluster counts as related to all others, because it can be restored without a backup. If the rows may have
// had their alarms in another cluster, the new mark calls for a full sweep.
func Own(ctx context.Context, marks Marks, kind string, o Owner, mayTakeOver bool) (unrelated string, _ error) {
	_, unrelated, err := own(ctx, marks, kind, o, mayTakeOver)
	return unrelated, err
}

// own is like Own, and also returns the mark's row.
func own(ctx context.Context, marks Marks, kind string, o Owner, mayTakeOver bool) (_ Row, unrelated string, _ error) {
	generation := placement.Epoch(o.Member).Generation()
	wasRestored := generation > 0 && generation != placement.TestGeneration
	// A write fails if another member's comes first, and the next read finds that member's mark. If all writes fail, the
	// table discards them.
	for range 3 {
		row, err := readMark(ctx, marks, kind)
		found := parseMark(row.Value)
		if err != nil || found.Cluster == o.Cluster {
			return row, "", err
		}
		next := mark{Cluster: o.Cluster}
		if wasRestored || mayTakeOver {
			next.Sweeper = o.Member
		} else if found.Cluster != "" {
			return row, found.Cluster, nil
		}
		if row, err = writeMark(ctx, marks, kind, row, next); !errors.Is(err, errNotSweeper) {
			return row, "", err
		}
	}
	return Row{}, "", fmt.Errorf("write the row %s: the table has not stored it", MarkRow(kind))
}

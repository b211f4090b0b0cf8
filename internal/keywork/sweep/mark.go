package sweep

import (
	"context"
	"encoding/json"

	"github.com/berth/berth/placement"
)

// This file has the mark: a row of the application's table that records which cluster has the alarms of a kind. Each
// restore of berth creates a cluster with a new ID, so a mark with another ID shows that alarms may be missing.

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

package fsm

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// This file has the commands that change a [snapshot.KindTable]. The machine only stores that record.
// The members decide by it whether they may start.

const (
	opReportTable op = 72
	opAcceptTable op = 73
)

// TableFeature is the name of the [Feature] that [ReportTable] and [AcceptTable] belong to.
const TableFeature = "remembering each kind's table"

// ReportTable records what a member has found in the table of a kind. A field with its zero value
// changes nothing. It needs [TableLevel].
//
// Verdicts: Done, Already, LimitReached.
type ReportTable struct {
	Kind string
	// ID becomes the ID of the kind's table, unless the kind has another. So if two members with
	// different tables start together, the first report decides.
	ID string
	// Stamp raises [snapshot.KindTable.Stamp].
	Stamp uint64
	// LostWritesAt replaces [snapshot.KindTable.LostWritesAt], even with an earlier time. The previous
	// leader's clock may have been wrong.
	LostWritesAt uint64
}

// AcceptTable replaces the ID of a kind's table, for an operator. It needs [TableLevel].
//
// Verdicts: Done, Already, LimitReached.
type AcceptTable struct{ Kind, ID string }

// Validate checks the kind and the ID.
func (c *ReportTable) Validate() error { return validateTable(c.Kind, c.ID) }

// Validate checks the kind and the ID, which must be set.
func (c *AcceptTable) Validate() error {
	if c.ID == "" {
		return errors.New("the table's ID is empty")
	}
	return validateTable(c.Kind, c.ID)
}

func validateTable(kind, id string) error {
	if err := snapshot.ValidateTableID(id); err != nil {
		return fmt.Errorf("invalid table ID: %w", err)
	}
	return placement.ValidateKind(kind)
}

func (*ReportTable) op() op { return opReportTable }
func (*AcceptTable) op() op { return opAcceptTable }

func (c *ReportTable) append(b []byte) []byte {
	b = appendText(appendText(b, 1, c.Kind), 2, c.ID)
	return appendUint(appendUint(b, 3, c.Stamp), 4, c.LostWritesAt)
}

func (c *AcceptTable) append(b []byte) []byte { return appendText(appendText(b, 1, c.Kind), 2, c.ID) }

func (m *Machine) applyReportTable(b []byte) (Result, error) {
	var c ReportTable
	err := forEachField(b, func(f *field) error {
		switch {
		case f.is(1, protowire.BytesType):
			c.Kind = string(f.bytes)
		case f.is(2, protowire.BytesType):
			c.ID = string(f.bytes)
		case f.is(3, protowire.VarintType):
			c.Stamp = f.value
		case f.is(4, protowire.VarintType):
			c.LostWritesAt = f.value
		default:
			return f.unknown("a ReportTable")
		}
		return nil
	})
	if err != nil || c.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	t := m.edit.View().KindTable(c.Kind)
	if c.ID != "" && (t.ID == "" || t.ID == c.ID) {
		t.ID, t.IsAccepted = c.ID, false
	}
	t.Stamp = max(t.Stamp, c.Stamp)
	if c.LostWritesAt != 0 {
		t.LostWritesAt = c.LostWritesAt
	}
	return m.setKindTable(c.Kind, t), nil
}

func (m *Machine) applyAcceptTable(b []byte) (Result, error) {
	var c AcceptTable
	err := forEachField(b, func(f *field) error {
		switch {
		case f.is(1, protowire.BytesType):
			c.Kind = string(f.bytes)
		case f.is(2, protowire.BytesType):
			c.ID = string(f.bytes)
		default:
			return f.unknown("an AcceptTable")
		}
		return nil
	})
	if err != nil || c.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	t := m.edit.View().KindTable(c.Kind)
	t.ID, t.IsAccepted = c.ID, true
	return m.setKindTable(c.Kind, t), nil
}

// setKindTable stores the record, and registers the kind if it is new.
func (m *Machine) setKindTable(kind string, t snapshot.KindTable) Result {
	if t == m.edit.View().KindTable(kind) {
		return Result{Verdict: placement.Already}
	}
	if err := m.edit.AddKind(kind); err != nil {
		return Result{Verdict: placement.LimitReached}
	}
	m.edit.SetKindTable(kind, t)
	return Result{Verdict: placement.Done}
}

package faultapp

import (
	"fmt"
	"math"

	"github.com/berth/berth/internal/faulttable"
	"github.com/berth/berth/jepsen-lite/internal/holdproxy"
)

// cell is a row of the table of faults, applied to one statement.
//
// For example, the old owner's UPDATE is late during a takeover, and the gate is 1: the new owner stops
// after the first SELECT of its load, the UPDATE reaches the database, and the new owner continues.
type cell struct {
	*faulttable.Row
	statement statement
	gate      gate
	// readsCopy indicates that the owner's copy is read before the stored value.
	readsCopy bool
}

// gate is the statement at which the new owner stops, after it has run a number of others.
type gate struct {
	after int // the number of statements that it runs first
	at    holdproxy.Position
}

// noGate is never reached, so the new owner completes its requests first.
var noGate = gate{math.MaxInt, holdproxy.Position{Named: math.MaxInt}}

// place names the cell within its row.
func (c cell) place() string {
	if c.gate == noGate {
		return fmt.Sprint(c.statement.number)
	}
	return fmt.Sprintf("%d before the new owner's statement %d", c.statement.number, c.gate.after+1)
}

// cellsOf returns a cell without a gate for each statement of each row.
func (a *attempt) cellsOf(rows ...*faulttable.Row) (cells []cell) {
	for _, row := range rows {
		// Only a write can be acknowledged too late, and only a separate read leaves the copy unrepaired.
		if row.Meanwhile == faulttable.ReadTakeover && !(a.workload.hasRead() && a.isInWrite(row.Phase)) {
			continue
		}
		readsCopy := []bool{true}
		if len(a.survey().traces[faulttable.Read]) > 0 {
			readsCopy = row.ReadsCopy()
		}
		for _, s := range a.statementsOf(row.Phase) {
			for _, reads := range readsCopy {
				cells = append(cells, cell{Row: row, statement: s, gate: noGate, readsCopy: reads})
			}
		}
	}
	return cells
}

// gatesOf returns the gates for the statements of a row: one after each statement of the new owner's
// load. A service without a load reads in each write, so it gets gates between the statements of its
// first write.
func (a *attempt) gatesOf(row *faulttable.Row) (gates []gate) {
	if !row.HasGates() {
		return nil
	}
	next := a.survey().takeover
	if first := a.survey().creation; row.Phase == faulttable.FirstWrite && first.load > next.load {
		next = first // the new owner may find no row either
	}
	statements := a.choose(next.all[:next.load], faulttable.Load)
	if len(statements) == 0 {
		a.noteNoLoad()
		statements = a.choose(next.all, faulttable.Write)
	}
	end := len(next.all)
	if row.Meanwhile == faulttable.ReadTakeover {
		end = next.load // no write follows the load
	}
	for _, s := range statements {
		if s.number < end {
			gates = append(gates, gate{s.number, next.all[s.number]})
		}
	}
	return gates
}

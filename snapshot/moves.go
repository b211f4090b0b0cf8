package snapshot

import (
	"fmt"
	"iter"

	"github.com/berth/berth/placement"
)

// MovesMax is the maximum number of pending moves. It is small because an operator requests each
// move individually, and bulk relocation uses a drain instead.
const MovesMax = 1 << 12

// Move specifies the member that gets an identity the next time it is placed.
type Move struct {
	Identity placement.Identity
	// To is the name of a member in the roster.
	To placement.MemberID
}

func (m *Move) digest() uint64 {
	return foldText(foldText(foldText(2, m.Identity.Kind), m.Identity.Key), string(m.To))
}

// moves holds a view's pending moves, keyed by Identity.String.
type moves struct {
	all    tree[string, Move]
	digest uint64 // sum of the entries' digests
}

// Move returns the pending move of an identity. ok is false if there is none.
func (v *View) Move(id placement.Identity) (m Move, ok bool) {
	if v.moves.all.count == 0 {
		return Move{}, false
	}
	return v.moves.all.find(id.String())
}

// Moves yields all pending moves, in order of their identities' string form.
func (v *View) Moves() iter.Seq[Move] {
	return func(yield func(Move) bool) {
		for _, m := range v.moves.all.from("") {
			if !yield(*m) {
				return
			}
		}
	}
}

// MoveCount returns the number of pending moves, which is at most [MovesMax].
func (v *View) MoveCount() int { return v.moves.all.count }

// PutMove adds a move or replaces the move of the same identity. m.To must be in the roster. It
// returns [ErrLimit] if there are already [MovesMax] other moves.
func (e *Editor) PutMove(m Move) error {
	key := m.Identity.String()
	old := e.v.moves.all.get(key)
	if old == nil && e.v.moves.all.count >= MovesMax {
		return fmt.Errorf("add move: %w: at most %d pending moves", ErrLimit, MovesMax)
	}
	if old != nil {
		e.unindexMove(key, old)
	}
	e.v.moves.all.put(e.v.gen, key, m)
	e.v.moves.digest += m.digest()
	e.indexMove(key, &m)
	return nil
}

// DropMove removes the move of an identity and reports whether there was one.
func (e *Editor) DropMove(id placement.Identity) bool {
	if e.v.moves.all.count == 0 {
		return false
	}
	key := id.String()
	old := e.v.moves.all.get(key)
	if old == nil {
		return false
	}
	e.unindexMove(key, old)
	e.v.moves.all.remove(e.v.gen, key)
	return true
}

func (e *Editor) indexMove(key string, m *Move) {
	if e.movesTo[m.To] == nil {
		e.movesTo[m.To] = map[string]bool{}
	}
	e.movesTo[m.To][key] = true
}

func (e *Editor) unindexMove(key string, m *Move) {
	e.v.moves.digest -= m.digest()
	delete(e.movesTo[m.To], key)
	if len(e.movesTo[m.To]) == 0 {
		delete(e.movesTo, m.To)
	}
}

// dropMovesTo removes all moves to a member name that no longer has a current incarnation.
func (e *Editor) dropMovesTo(id placement.MemberID) {
	for key := range e.movesTo[id] { // any order: all are removed
		e.unindexMove(key, e.v.moves.all.get(key))
		e.v.moves.all.remove(e.v.gen, key)
	}
}

// rebuildMoveIndex derives movesTo from the view.
func (e *Editor) rebuildMoveIndex() {
	for key, m := range e.v.moves.all.from("") {
		e.indexMove(key, m)
	}
}

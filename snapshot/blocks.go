package snapshot

import (
	"encoding/binary"
	"fmt"
	"iter"

	"github.com/berth/berth/placement"
)

// BlocksMax is the maximum number of members and identities that can be blocked at the same time.
// All blocks are kept in memory, and each can hold about a kilobyte of strings.
const BlocksMax = 1 << 16

// Subject is the target of a block: a member name or an identity. Exactly one field is set.
type Subject struct {
	// Member covers all incarnations with that name, including future ones.
	Member   placement.MemberID
	Identity placement.Identity
}

// Key returns a unique string for the subject. Members sort before identities.
func (s Subject) Key() string {
	if s.Member != "" {
		return "m" + string(s.Member)
	}
	return "o" + s.Identity.String()
}

// Block prevents a member from being assigned placements, or an identity from being assigned an
// owner.
type Block struct {
	Subject
	// Reason and By are free text that records why the block was set and who set it.
	Reason, By string
	// Since and Until are the start and end of the block on the replicated clock, in Unix
	// milliseconds. An Until of zero means that the block does not expire.
	Since, Until uint64
	// Caller is the authenticated caller that set the block, if any.
	Caller string
}

func (b *Block) digest() uint64 {
	x := foldText(foldText(foldText(1, string(b.Member)), b.Identity.Kind), b.Identity.Key)
	x = foldText(foldText(x, b.Reason), b.By)
	return foldCaller(fold(fold(x, b.Since), b.Until), b.Caller)
}

// blocks holds a view's blocks, keyed by Subject.Key.
type blocks struct {
	all    tree[string, Block]
	digest uint64 // sum of the entries' digests
}

// deadlineKey combines a time and a key into a string that sorts by time.
func deadlineKey(until uint64, key string) string {
	return string(binary.BigEndian.AppendUint64(nil, until)) + key
}

// Block returns the block of a member or an identity. ok is false if there is none.
func (v *View) Block(s Subject) (b Block, ok bool) {
	if v.blocks.all.count == 0 {
		return Block{}, false
	}
	return v.blocks.all.find(s.Key())
}

// Blocks yields all blocks: members in order of name, then identities in order of their string
// form.
func (v *View) Blocks() iter.Seq[Block] { return v.BlocksAfter("") }

// BlocksAfter yields the blocks whose [Subject.Key] is greater than key, in the order of
// [View.Blocks].
func (v *View) BlocksAfter(key string) iter.Seq[Block] {
	return func(yield func(Block) bool) {
		for _, b := range v.blocks.all.from(key) {
			if !yield(*b) {
				return
			}
		}
	}
}

// BlockCount returns the number of blocks, which is at most [BlocksMax].
func (v *View) BlockCount() int { return v.blocks.all.count }

// PutBlock adds a block or replaces the block of the same subject. It returns [ErrLimit] if there
// are already [BlocksMax] other blocks. The caller must apply the block's effects on members and
// placements.
func (e *Editor) PutBlock(b Block) error {
	key := b.Key()
	old := e.v.blocks.all.get(key)
	if old == nil && e.v.blocks.all.count >= BlocksMax {
		return fmt.Errorf("add block: %w: at most %d blocks", ErrLimit, BlocksMax)
	}
	if old != nil {
		e.unindexBlock(key, old)
	}
	e.v.blocks.all.put(e.v.gen, key, b)
	e.v.blocks.digest += b.digest()
	if b.Until != 0 {
		e.blockDeadlines.add(0, deadlineKey(b.Until, key), struct{}{})
	}
	return nil
}

// DropBlock removes the block of a subject.
func (e *Editor) DropBlock(s Subject) {
	key := s.Key()
	if old := e.v.blocks.all.get(key); old != nil {
		e.unindexBlock(key, old)
		e.v.blocks.all.remove(e.v.gen, key)
	}
}

// unindexBlock removes a block from the digest and from the deadline index.
func (e *Editor) unindexBlock(key string, b *Block) {
	e.v.blocks.digest -= b.digest()
	if b.Until != 0 {
		e.blockDeadlines.remove(0, deadlineKey(b.Until, key))
	}
}

// BlockOver returns the first block that has expired on the replicated clock. ok is false if there
// is none. The order depends only on the state, so all replicas return the same block.
func (e *Editor) BlockOver() (b Block, ok bool) {
	d, _, ok := e.blockDeadlines.after("")
	if !ok || binary.BigEndian.Uint64([]byte(d)) > e.v.Time {
		return Block{}, false
	}
	return e.v.blocks.all.find(d[8:])
}

// rebuildBlockDeadlines derives the deadline index of blocks from the view.
func (e *Editor) rebuildBlockDeadlines() {
	for key, b := range e.v.blocks.all.from("") {
		if b.Until != 0 {
			e.blockDeadlines.add(0, deadlineKey(b.Until, key), struct{}{})
		}
	}
}

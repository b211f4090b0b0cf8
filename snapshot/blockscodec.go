package snapshot

import (
	"fmt"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot/internal/snapshotpb"
)

// Maximum lengths of a block's strings, in bytes.
const (
	BlockReasonBytesMax = placement.ReasonBytesMax
	BlockByBytesMax     = 128
)

// Validate returns an error unless the subject is exactly one valid member name or identity.
func (s Subject) Validate() error {
	switch {
	case s.Member == "" && s.Identity == (placement.Identity{}):
		return fmt.Errorf("neither a member nor an identity is specified")
	case s.Member != "" && s.Identity != (placement.Identity{}):
		return fmt.Errorf("both a member and an identity are specified")
	case s.Member != "":
		return s.Member.Validate()
	}
	return s.Identity.Validate()
}

// Validate returns an error for the first invalid field of the block.
func (b *Block) Validate() error {
	if err := b.Subject.Validate(); err != nil {
		return err
	}
	if err := placement.ValidateText(b.Reason, BlockReasonBytesMax); err != nil {
		return fmt.Errorf("block reason: %w", err)
	}
	if err := placement.ValidateText(b.By, BlockByBytesMax); err != nil {
		return fmt.Errorf("block author (by): %w", err)
	}
	if err := placement.ValidateText(b.Caller, placement.CallerBytesMax); err != nil {
		return fmt.Errorf("block caller: %w", err)
	}
	return nil
}

func (v *View) encodeBlocks(f *frameWriter) error {
	var m snapshotpb.Blocks
	left := v.BlockCount()
	for b := range v.Blocks() {
		left--
		m.Blocks = append(m.Blocks, &snapshotpb.Block{
			Member: string(b.Member), Kind: b.Identity.Kind, Key: b.Identity.Key,
			Reason: b.Reason, By: b.By, SinceMs: b.Since, UntilMs: b.Until,
			Caller: b.Caller,
		})
		if len(m.Blocks) == recordsPerFrame || left == 0 {
			if err := f.message(frameBlocks, &m); err != nil {
				return err
			}
			m.Blocks = nil
		}
	}
	return nil
}

func (d *decoder) decodeBlocks(payload []byte) error {
	var m snapshotpb.Blocks
	if err := d.message(payload, &m); err != nil {
		return err
	}
	for _, p := range m.Blocks {
		b := Block{
			Subject: Subject{Member: placement.MemberID(p.Member), Identity: placement.Identity{Kind: p.Kind, Key: p.Key}},
			Reason:  p.Reason, By: p.By, Since: p.SinceMs, Until: p.UntilMs, Caller: p.Caller,
		}
		if err := b.Validate(); err != nil {
			return d.f.corrupt("invalid block", err)
		}
		if _, ok := d.e.v.Block(b.Subject); ok {
			return d.f.corrupt("duplicate block", nil)
		}
		if err := d.e.PutBlock(b); err != nil {
			return d.f.corrupt("too many blocks", err)
		}
	}
	return nil
}

func (v *View) encodeMoves(f *frameWriter) error {
	var m snapshotpb.Moves
	left := v.MoveCount()
	for x := range v.Moves() {
		left--
		m.Moves = append(m.Moves, &snapshotpb.Move{Kind: x.Identity.Kind, Key: x.Identity.Key, To: string(x.To)})
		if len(m.Moves) == recordsPerFrame || left == 0 {
			if err := f.message(frameMoves, &m); err != nil {
				return err
			}
			m.Moves = nil
		}
	}
	return nil
}

func (d *decoder) decodeMoves(payload []byte) error {
	var m snapshotpb.Moves
	if err := d.message(payload, &m); err != nil {
		return err
	}
	for _, p := range m.Moves {
		x := Move{Identity: placement.Identity{Kind: p.Kind, Key: p.Key}, To: placement.MemberID(p.To)}
		if err := x.Identity.Validate(); err != nil {
			return d.f.corrupt("invalid move", err)
		}
		if _, ok := d.e.v.Move(x.Identity); ok || !d.names[x.To] {
			return d.f.corrupt("duplicate move, or move to an unknown member", nil)
		}
		if err := d.e.PutMove(x); err != nil {
			return d.f.corrupt("too many moves", err)
		}
	}
	return nil
}

// checkBlockedMembers checks that every member with a block is in the blocked state. The converse
// does not hold, because a member stays blocked after its block expires. It returns a description
// of the problem, or "".
func (d *decoder) checkBlockedMembers() string {
	for _, m := range d.roster {
		if _, blocked := d.e.v.Block(Subject{Member: m.ID}); blocked && m.State != placement.MemberBlocked {
			return fmt.Sprintf("member %s has a block, but its state is %v", m.ID, m.State)
		}
	}
	return ""
}

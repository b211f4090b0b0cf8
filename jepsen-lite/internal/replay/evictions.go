package replay

import (
	"github.com/berth/berth/fsm"
	"github.com/berth/berth/fsm/commandpb"
	"github.com/berth/berth/placement"
)

// Eviction is a remove, block or move after which its identity had no owner. It may have had none before.
type Eviction struct {
	Index uint64
	// Epoch is that of the command's position. An activation with a lower epoch was ordered before it.
	Epoch uint64
}

// recordEvictions reads the entry's commands, because one that finds no placement causes no change.
func (r *replayer) recordEvictions(e *Entry, commands []*commandpb.Command, out *fsm.Output) {
	for position, c := range commands {
		result, id := &out.Results[position], evictedBy(c)
		executed := result.Verdict == placement.Done || result.Verdict == placement.NotPlaced
		if id.Kind == "" || !executed || result.Remembered || result.Entry.Owner != 0 {
			continue
		}
		epoch := placement.MakeEpoch(r.view.Cluster.Generation, e.Index-r.view.Cluster.EpochBase, position)
		r.Evictions[id.String()] = append(r.Evictions[id.String()], Eviction{e.Index, uint64(epoch)})
	}
}

// evictedBy returns the identity that a command removes, blocks or moves, or the zero value.
func evictedBy(c *commandpb.Command) placement.Identity {
	switch body := c.Body.(type) {
	case *commandpb.Command_Evict:
		return placement.Identity{Kind: body.Evict.Kind, Key: body.Evict.Key}
	case *commandpb.Command_Block:
		return placement.Identity{Kind: body.Block.Kind, Key: body.Block.Key}
	case *commandpb.Command_Move:
		return placement.Identity{Kind: body.Move.Kind, Key: body.Move.Key}
	}
	return placement.Identity{}
}

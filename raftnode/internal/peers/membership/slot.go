package membership

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

// A slot is a position in a cluster that outlives a data directory, such as the name of a pod. Each
// directory in a slot is a server of its own, named SLOT.SUFFIX, so a server that has lost its
// votes never takes part under the name that cast them.
const (
	suffixLength   = 6
	suffixAlphabet = "abcdefghijklmnopqrstuvwxyz234567"
	// SlotBytesMax is the length of the longest slot.
	SlotBytesMax = placement.MemberIDBytesMax - len(".") - suffixLength
)

// NewName returns a random server name in slot.
func NewName(slot string) string { return slot + "." + strings.ToLower(rand.Text()[:suffixLength]) }

// InSlot reports whether a server name belongs to slot. The slot's own name does, so that a server
// that was started or restored under that name can be replaced. No name belongs to the empty slot.
func InSlot(name, slot string) bool {
	suffix, ok := strings.CutPrefix(name, slot+".")
	generated := ok && len(suffix) == suffixLength && strings.Trim(suffix, suffixAlphabet) == ""
	return slot != "" && (name == slot || generated)
}

// vacateSlot removes the other servers in the slot of a non-voter that has caught up. It returns
// an error if one of them responds, or if the remaining voters would have no quorum.
//
// The removal comes before the promotion. In the opposite order, the slot would briefly have two
// votes, and the loss of the new disk would cost the cluster both.
func (m *Manager) vacateSlot(ctx context.Context, g *raftgroup.Group, successor, slot string) error {
	for _, s := range g.Servers() {
		if s.Name == successor || !InSlot(s.Name, slot) {
			continue
		}
		if err := m.removePredecessor(ctx, g, s.Name); err != nil {
			return fmt.Errorf("remove %s: %w", s.Name, err)
		}
		m.config.Logger.Info("removed a server whose slot has a new data directory", "server", s.Name, "successor", successor)
	}
	return nil
}

func (m *Manager) removePredecessor(ctx context.Context, g *raftgroup.Group, name string) error {
	if name == m.config.Name {
		return errStillRunning
	}
	if _, err := m.progress(ctx, name); err == nil {
		return errStillRunning
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	return m.Remove(ctx, g, name)
}

var errStillRunning = errors.New("it is still running; stop one of the two servers, and give each its own --slot")

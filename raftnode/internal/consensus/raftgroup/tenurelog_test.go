package raftgroup_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

func TestTenure_UnusedEpochs(t *testing.T) {
	grouptest.Run(t, 1, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		outcomes, err := l.Group.Tenure().ProposeAll(t.Context(), [][]byte{grouptest.Encode(t, grouptest.Place("1")), grouptest.Encode(t, grouptest.Place("2"))})
		if err != nil {
			t.Fatal(err)
		}
		last := outcomes[1].Result
		v, first, end := l.Group.Tenure().UnusedEpochs()
		if v.Index != last.Index || first != last.Entry.Epoch+1 || end != placement.MakeEpoch(0, last.Index+1, 0) {
			t.Errorf("got epochs %d to %d at index %d, want those after %d at index %d", first, end, v.Index, last.Entry.Epoch, last.Index)
		}
	})
}

// O2: a tenure has no part in the server's next one.
func TestTenure_Ended(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		old := l.Group.Tenure()
		for _, move := range [][2]*grouptest.Node{{l, c.Others(l)[0]}, {c.Others(l)[0], l}} {
			from, to := move[0], move[1]
			if err := from.Group.Transfer(t.Context(), to.Name, to.Progress); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		l.MustPropose(grouptest.Join("m1"))
		if _, err := old.ProposeAll(t.Context(), [][]byte{grouptest.Encode(t, grouptest.Place("1"))}); !errors.Is(err, raftgroup.ErrNotLeader) {
			t.Errorf("ProposeAll = %v, want ErrNotLeader", err)
		}
		if _, first, end := old.UnusedEpochs(); first != end {
			t.Errorf("got epochs %d to %d, want none", first, end)
		}
	})
}

func TestUnknownError_Resolved(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		abandon := func() *raftgroup.UnknownError {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			_, err := l.Group.Propose(ctx, grouptest.Encode(t, grouptest.Place("1")))
			unknown, ok := errors.AsType[*raftgroup.UnknownError](err)
			if !ok || unknown.Resolved() {
				t.Fatalf("got %v, want an unknown outcome that is not resolved", err)
			}
			time.Sleep(5 * time.Second)
			return unknown
		}
		for _, n := range c.Nodes {
			n.Disk.Slow(20 * time.Millisecond)
		}
		if !abandon().Resolved() {
			t.Error("a command that was applied is not resolved")
		}
		c.Isolate(l, true)
		if abandon().Resolved() {
			t.Error("a deposed leader's command is resolved")
		}
	})
}

package fsm

import (
	"errors"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/berth/berth/placement"
)

const opSetRebalancer op = 60

// SetRebalancer changes the settings of the leader's rebalancer. A setting that is zero keeps its
// value. The machine only stores the settings: the rebalancer proposes ordinary [Move] and [Place]
// commands. It needs [LifecycleLevel].
//
// Verdicts: Done, Already.
type SetRebalancer struct {
	Settings placement.RebalancerSettings
	// Resume resets Settings.Paused, and DefaultHoldBack resets Settings.HoldBackMs.
	Resume, DefaultHoldBack bool
}

// Validate checks the settings, and that at least one is set or reset.
func (c *SetRebalancer) Validate() error {
	if *c == (SetRebalancer{}) {
		return errors.New("no setting is given")
	}
	conflicts := (c.Resume && c.Settings.Paused) || (c.DefaultHoldBack && c.Settings.HoldBackMs != 0)
	if conflicts {
		return errors.New("a setting is given and unset")
	}
	return c.Settings.Validate()
}

func (*SetRebalancer) op() op { return opSetRebalancer }

func (c *SetRebalancer) append(b []byte) []byte {
	s := &c.Settings
	b = appendBool(appendBool(b, 1, s.Paused), 2, c.Resume)
	b = appendUint(appendUint(appendUint(b, 3, uint64(s.Rate)), 4, uint64(s.AtOnce)), 5, uint64(s.Within))
	return appendBool(appendUint(b, 6, uint64(s.HoldBackMs)), 7, c.DefaultHoldBack)
}

func decodeSetRebalancer(b []byte) (c SetRebalancer, err error) {
	err = forEachField(b, func(f *field) error {
		n := uint32(min(f.value, 1<<32-1)) // clamped, but still invalid
		switch {
		case f.is(1, protowire.VarintType):
			c.Settings.Paused = n != 0
		case f.is(2, protowire.VarintType):
			c.Resume = n != 0
		case f.is(3, protowire.VarintType):
			c.Settings.Rate = n
		case f.is(4, protowire.VarintType):
			c.Settings.AtOnce = n
		case f.is(5, protowire.VarintType):
			c.Settings.Within = n
		case f.is(6, protowire.VarintType):
			c.Settings.HoldBackMs = n
		case f.is(7, protowire.VarintType):
			c.DefaultHoldBack = n != 0
		default:
			return f.unknown("a SetRebalancer")
		}
		return nil
	})
	return c, err
}

func (m *Machine) applySetRebalancer(b []byte) (Result, error) {
	c, err := decodeSetRebalancer(b)
	if err != nil || c.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	cluster := m.edit.View().Cluster
	next := c.Settings.Over(cluster.Rebalancer)
	if c.Resume {
		next.Paused = false
	}
	if c.DefaultHoldBack {
		next.HoldBackMs = 0
	}
	if next == cluster.Rebalancer {
		return Result{Verdict: placement.Already}, nil
	}
	cluster.Rebalancer = next
	m.edit.SetCluster(cluster)
	return Result{Verdict: placement.Done}, nil
}

package fsm

import (
	"errors"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/berth/berth/placement"
)

// DefaultStrategyLevel is the feature level from which a cluster may have a default strategy of its own.
const DefaultStrategyLevel = 9

const opSetDefaultStrategy op = 80

// SetDefaultStrategy chooses the strategy of the kinds that have no settings. The leader proposes it once, when a new
// cluster gets its level. So an upgrade changes no kind's strategy. It needs [DefaultStrategyLevel].
//
// Verdicts: Done, Already or UnknownStrategy.
type SetDefaultStrategy struct{ Strategy string }

// Validate checks that the strategy is set.
func (c *SetDefaultStrategy) Validate() error {
	if c.Strategy == "" {
		return errors.New("the strategy is empty")
	}
	return nil
}

func (*SetDefaultStrategy) op() op { return opSetDefaultStrategy }

func (c *SetDefaultStrategy) append(b []byte) []byte { return appendText(b, 1, c.Strategy) }

func (m *Machine) applySetDefaultStrategy(b []byte) (Result, error) {
	var c SetDefaultStrategy
	err := forEachField(b, func(f *field) error {
		if !f.is(1, protowire.BytesType) {
			return f.unknown("a SetDefaultStrategy")
		}
		c.Strategy = string(f.bytes)
		return nil
	})
	if err != nil || c.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	switch v := m.edit.View(); {
	case !strategySupported(v.Cluster.FeatureLevel, c.Strategy):
		return Result{Verdict: placement.UnknownStrategy}, nil
	case c.Strategy == v.DefaultKindSettings().Strategy:
		return Result{Verdict: placement.Already}, nil
	}
	m.edit.SetDefaultStrategy(c.Strategy)
	m.plans.drop()
	return Result{Verdict: placement.Done}, nil
}

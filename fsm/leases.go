package fsm

import (
	"errors"

	"github.com/berth/berth/placement"
)

// LowerLeases records that all leases granted by previous leaders have expired. No outstanding
// lease is then longer than the current tenure's Start announced, so later leaders need not wait
// longer than that. The leader proposes it according to the rules of package lease.
//
// It cannot undo a later leader's announcement: either it is committed before that leader's Start,
// or F1 rejects it.
//
// Verdicts: Done.
type LowerLeases struct {
	// ReadLease and MemberTTL are the values in the tenure's Start, in nanoseconds.
	ReadLease, MemberTTL uint64
}

// Validate checks that MemberTTL is set.
func (c *LowerLeases) Validate() error {
	if c.MemberTTL == 0 {
		return errors.New("the member TTL is zero")
	}
	return nil
}

func (m *Machine) applyLowerLeases(b []byte) (Result, error) {
	c, err := decodeLowerLeases(b)
	if err != nil || c.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	cluster := m.edit.View().Cluster
	cluster.MaxReadLease, cluster.MaxMemberTTL = min(cluster.MaxReadLease, c.ReadLease), min(cluster.MaxMemberTTL, c.MemberTTL)
	m.edit.SetCluster(cluster)
	return Result{Verdict: placement.Done}, nil
}

package memberstream

import (
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
)

// This file handles what a member reports about its activation queues.

// activationLimits returns the concurrency of each kind from a Join or a Resume.
func activationLimits(first *apiv1.FromMember) (map[string]uint32, error) {
	limits := first.GetJoin().GetMaxActivating()
	if r := first.GetResume(); r != nil {
		limits = r.MaxActivating
	}
	if len(limits) > placement.MemberKindsMax {
		return nil, apimsg.Invalid("max_activating has %d kinds, at most %d are allowed", len(limits), placement.MemberKindsMax)
	}
	for kind, limit := range limits {
		if err := placement.ValidateKind(kind); err != nil {
			return nil, apimsg.Invalid("max_activating: %v", err)
		}
		if limit < 1 || limit > apiv1.ActivatingLimitMax {
			return nil, apimsg.Invalid("invalid max_activating %d for kind %s: must be between 1 and %d",
				limit, kind, apiv1.ActivatingLimitMax)
		}
	}
	return limits, nil
}

// handleStarted records the activations that the member has started.
func (m *memberStream) handleStarted(list []*apiv1.Held) error {
	if len(list) > apimsg.HeldMax {
		return apimsg.Invalid("%d activations in one message, at most %d are allowed", len(list), apimsg.HeldMax)
	}
	for _, h := range list {
		m.Driver.Started(m.session.Incarnation, placement.Identity{Kind: h.GetKind(), Key: h.GetKey()}, placement.Epoch(h.GetEpoch()))
	}
	return nil
}

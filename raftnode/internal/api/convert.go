package api

import (
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/apimsg"
)

func placementMessage(id placement.Identity, e placement.Entry, owner *placement.Member) *apiv1.Placement {
	return apimsg.Placement(id, e, owner)
}

// memberOf converts the member description of a Join message.
func memberOf(m *apiv1.Member) placement.Member {
	out := placement.Member{
		ID: placement.MemberID(m.GetName()), Address: m.GetAddress(), Kinds: append([]string(nil), m.GetKinds()...),
		Weight: m.GetWeight(), Capacity: m.GetCapacity(),
	}
	for name, value := range m.GetLabels() {
		out.Labels = append(out.Labels, placement.Label{Name: name, Value: value}) // Normalize sorts them
	}
	return out
}

// heldMessage returns the message that identifies an activation.
func heldMessage(id placement.Identity, e placement.Epoch) *apiv1.Held {
	return &apiv1.Held{Kind: id.Kind, Key: id.Key, Epoch: uint64(e)}
}

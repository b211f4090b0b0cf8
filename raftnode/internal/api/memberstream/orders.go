package memberstream

import (
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/leader/orders"
)

// forwardOrders sends the driver's orders to the member until the stream ends.
func (m *memberStream) forwardOrders() {
	for {
		queued, err := m.session.Next(m.ctx)
		if err != nil {
			m.endSession(err)
			return
		}
		for len(queued) > 0 {
			n := 1
			for n < len(queued) && n < apimsg.HeldMax && queued[n].Action == queued[0].Action {
				n++
			}
			if m.sendOrders(queued[:n]) != nil {
				m.cancel()
				return
			}
			queued = queued[n:]
		}
	}
}

// sendOrders sends orders that have the same action in one message.
func (m *memberStream) sendOrders(list []orders.Order) error {
	held, msg := heldMessages(list), &apiv1.ToMember{}
	switch list[0].Action {
	case orders.Activate:
		if v := m.Group.View(); v.KeptCount() > 0 {
			for i, o := range list {
				_, held[i].Kept = v.Kept(o.Identity)
			}
		}
		msg.Message = &apiv1.ToMember_Activate{Activate: &apiv1.Activate{Held: held}}
	case orders.Stop:
		msg.Message = &apiv1.ToMember_Stop{Stop: &apiv1.Stop{Held: held}}
	case orders.Adopt:
		msg.Message = &apiv1.ToMember_Owned{Owned: &apiv1.Owned{Held: held}}
	case orders.Alarm:
		msg.Message = &apiv1.ToMember_AlarmOrders{AlarmOrders: alarmOrders(m.Group.View(), list, held)}
	}
	return m.send(msg, false)
}

// heldMessages returns the messages that identify the orders' placements. They share one allocation.
func heldMessages(list []orders.Order) []*apiv1.Held {
	held, block := make([]*apiv1.Held, len(list)), make([]apiv1.Held, len(list))
	for i, o := range list {
		block[i] = apiv1.Held{Kind: o.Identity.Kind, Key: o.Identity.Key, Epoch: uint64(o.Epoch), Pinned: o.Pinned}
		held[i] = &block[i]
	}
	return held
}

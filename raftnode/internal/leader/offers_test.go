package leader

import (
	"slices"
	"testing"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader/offer"
	"github.com/berth/berth/raftnode/internal/leader/orders"
	"github.com/berth/berth/snapshot"
)

// withSession returns a driver at the highest level, and the session of its only member.
func withSession(t *testing.T) (*state, *Driver, *orders.Session) {
	var inc placement.Incarnation
	s, d := begun(t, func(s *state) {
		s.do(&fsm.RegisterServer{Server: snapshot.Server{Name: "s1", Incarnation: "x", FeatureLevel: fsm.FeatureLevel}})
		s.do(&fsm.SetFeatureLevel{Level: fsm.FeatureLevel})
		inc = s.join("a")
	})
	session, err := d.Attach(inc)
	if err != nil {
		t.Fatal(err)
	}
	return s, d, session
}

// sendOffer orders the activation of id(1) under an unused epoch.
func (s *state) sendOffer(d *Driver, owner placement.Incarnation) offer.Order {
	o := offer.Order{Identity: id(1), Owner: owner, Epoch: placement.MakeEpoch(0, s.index, 9)}
	if unsent := (offerOrders{d}).Send([]offer.Order{o}); len(unsent) > 0 {
		s.t.Fatalf("the order %v was not sent", o)
	}
	return o
}

func (s *state) commitPending(o offer.Order) {
	c, err := fsm.Encode(fsm.Command{Body: &fsm.Place{Identity: o.Identity}, Offer: fsm.Offer{Owner: o.Owner, Epoch: o.Epoch, Reason: placement.ReasonOnly}})
	if err != nil {
		s.t.Fatal(err)
	}
	s.apply(fsm.AppendEntry(nil, fsm.Batch{Term: 1}, [][]byte{c}))
}

// An offer's order is sent once. It times out from when it was sent, but not before its commit.
func TestOffer_BecomesOrdinaryOrder(t *testing.T) {
	for _, resync := range []bool{false, true} {
		s, d, session := withSession(t)
		o := s.sendOffer(d, session.Incarnation)
		s.now = s.now.Add(activate)
		if late := d.takeOverdue(s.now); len(late) != 0 {
			t.Errorf("before the commit: got %d overdue activations, want none", len(late))
		}
		before := s.view
		s.commitPending(o)
		if resync {
			d.resync(before)
			d.resync(s.view)
		} else {
			s.feed(d)
		}
		if got, want := queued(t, session), []orders.Order{{Identity: id(1), Epoch: o.Epoch}}; !slices.Equal(got, want) {
			t.Errorf("resync %t: got orders %v, want %v", resync, got, want)
		}
		if late := d.takeOverdue(s.now); len(late) != 1 {
			t.Errorf("resync %t: got %d overdue activations after the commit, want 1", resync, len(late))
		}
	}
}

// The driver may handle the changes of an earlier placement after the offer was made.
func TestOffer_SurvivesEarlierChanges(t *testing.T) {
	s, d, session := withSession(t)
	s.do(&fsm.Place{Identity: id(1)})
	s.do(&fsm.Evict{Identity: id(1)})
	o := s.sendOffer(d, session.Incarnation)
	s.feed(d)
	next, err := d.Attach(session.Incarnation)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := queued(t, next), []orders.Order{{Identity: id(1), Epoch: o.Epoch}}; !slices.Equal(got, want) {
		t.Errorf("a new session got orders %v, want %v", got, want)
	}
}

func TestOffer_Withdrawn(t *testing.T) {
	s, d, session := withSession(t)
	o := s.sendOffer(d, session.Incarnation)
	queued(t, session)
	offerOrders{d}.Withdraw(o, true)
	if got, want := queued(t, session), []orders.Order{{Identity: id(1), Epoch: o.Epoch, Action: orders.Stop}}; !slices.Equal(got, want) || d.mu.orders.Len() != 0 {
		t.Errorf("got orders %v with %d open, want %v and none", got, d.mu.orders.Len(), want)
	}
	d.Detach(session)
	if unsent := (offerOrders{d}).Send([]offer.Order{o}); len(unsent) != 1 {
		t.Errorf("without a session: got %d unsent orders, want 1", len(unsent))
	}
}

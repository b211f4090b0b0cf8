package leader

import (
	"testing"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// The fourth crash of an identity costs 2 s, unless other identities fail to load as well.
func TestBackoff_GrowsOnlyForOwnFailures(t *testing.T) {
	for name, tt := range map[string]struct {
		identities int
		loads      bool   // they crash after their confirmation
		replacedBy string // the author of a block of 3 s that comes first
		wantMs     uint64
	}{
		"three fail to load":  {3, false, "", 1000},
		"two fail to load":    {2, false, "", 2000},
		"three crash later":   {3, true, "", 2000},
		"blocked for a death": {3, false, fsm.BlockedByCrashes, 3000},
	} {
		t.Run(name, func(t *testing.T) {
			s, d := begun(t, func(s *state) {
				s.do(&fsm.RegisterServer{Server: snapshot.Server{Name: "s1", Incarnation: "x", FeatureLevel: fsm.OfferLevel}})
				s.do(&fsm.SetFeatureLevel{Level: fsm.OfferLevel})
			})
			inc, subject := s.join("a"), snapshot.Subject{Identity: id(0)}
			failure := placement.Failure{Code: placement.FailureActivation, Text: "no database"}
			for range 4 {
				s.apply(fsm.AppendEntry(nil, fsm.Batch{Term: 1, Barrier: s.index, Time: s.view.Time + 1500}, nil))
				for i := range tt.identities {
					epoch := s.do(&fsm.Place{Identity: id(i)}).Entry.Epoch
					if tt.loads {
						s.do(&fsm.Confirm{Identity: id(i), Incarnation: inc, Epoch: epoch})
						s.do(&fsm.Release{Identity: id(i), Incarnation: inc, Epoch: epoch, Failure: failure})
					} else {
						s.do(&fsm.Fail{Identity: id(i), Epoch: epoch, Failure: failure})
					}
				}
			}
			if tt.replacedBy != "" {
				s.do(&fsm.Block{Subject: subject, By: tt.replacedBy, Lasts: 3000})
			}
			s.feed(d)
			d.isolationStep(t.Context(), s.now)
			d.tasks.Wait()
			if b, _ := s.view.Block(subject); b.Until-b.Since != tt.wantMs {
				t.Errorf("got block %+v, want one of %d ms", b, tt.wantMs)
			}
		})
	}
}

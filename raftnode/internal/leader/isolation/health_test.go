package isolation

import (
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
)

// host places 30 identities until each runs or has had two owners. On a broken member it fails with
// the given code.
func (c *cluster) host(code placement.FailureCode, broken ...placement.Incarnation) {
	failure := placement.Failure{Code: code, Text: "disk full"}
	for range 2 {
		for i := range 30 {
			e := c.do(&fsm.Place{Identity: job(i)}).Entry
			if e.Phase != placement.Pending {
				continue
			}
			fails := slices.Contains(broken, e.Owner)
			if fails && code == placement.FailureActivation {
				c.do(&fsm.Fail{Identity: job(i), Epoch: e.Epoch, Failure: failure})
				continue
			}
			c.do(&fsm.Confirm{Identity: job(i), Incarnation: e.Owner, Epoch: e.Epoch})
			if fails {
				c.do(&fsm.Release{Identity: job(i), Incarnation: e.Owner, Epoch: e.Epoch, Failure: failure})
			}
		}
	}
}

// healthAfter applies the changes of health for a while, and returns that of a member.
func (c *cluster) healthAfter(d time.Duration, inc placement.Incarnation) placement.Health {
	for range d / tick {
		c.now = c.now.Add(tick)
		for _, change := range c.health.Step(c.view, c.now) {
			c.do(&change.SetHealth)
		}
	}
	return c.view.Incarnation(inc).Health("job")
}

func TestHealth_MarksAndExpires(t *testing.T) {
	for _, code := range []placement.FailureCode{placement.FailureActivation, placement.FailureCrash} {
		c := newCluster(t, fsm.OfferLevel)
		c.join("a")
		sick := c.join("sick")
		c.host(code, sick)
		for _, step := range []struct {
			after time.Duration
			want  placement.Health
		}{{provenAfter, placement.Unhealthy}, {skipFor + time.Second, placement.Probing}, {probeFor, placement.Healthy}, {time.Minute, placement.Healthy}} {
			if got := c.healthAfter(step.after, sick); got != step.want {
				t.Errorf("%v, after %v more: got health %d, want %d", code, step.after, got, step.want)
			}
		}
	}
}

func TestHealth_SharedFaultMarksNone(t *testing.T) {
	for _, code := range []placement.FailureCode{placement.FailureActivation, placement.FailureCrash} {
		c := newCluster(t, fsm.OfferLevel)
		all := []placement.Incarnation{c.join("a"), c.join("b")}
		c.host(code, all...)
		for _, inc := range all {
			if got := c.healthAfter(2*provenAfter, inc); got != placement.Healthy {
				t.Errorf("%v: got health %d, want healthy", code, got)
			}
		}
	}
}

func TestFailureCounter(t *testing.T) {
	c := newCluster(t, fsm.OfferLevel)
	inc := c.join("a")
	c.host(placement.FailureActivation, inc)
	want := []FailureSummary{{Count: 60, Identity: job(0), Member: "a", Failure: "failed: disk full"}}
	if got := c.failures.Step(c.now); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	c.host(placement.FailureActivation, inc) // the third crash blocks each
	if got := c.failures.Step(c.now.Add(summaryInterval - 1)); got != nil {
		t.Errorf("within the interval: got %v, want none", got)
	}
	if got := c.failures.Step(c.now.Add(summaryInterval)); len(got) != 1 || got[0].Count != 30 {
		t.Errorf("after the interval: got %v, want a count of 30", got)
	}
}

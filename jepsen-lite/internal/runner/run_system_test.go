//go:build system && linux

package runner

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/mutants"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/jepsen-lite/internal/switchnet"
)

// This test needs root and /dev/net/tun.
func TestRun_Partition(t *testing.T) {
	c := short(t, fault(nemesis.Cut, nemesis.Leader, 800*ms, 1200*ms), fault(nemesis.Cut, nemesis.Member, 2700*ms, 2800*ms))
	c.Tier = 3
	checkPasses(t, c)
}

// This test needs root and a kernel with bridge, veth and nf_tables.
func TestRun_PartitionOnVeth(t *testing.T) {
	c := short(t, fault(nemesis.Mute, nemesis.Leader, 800*ms, 1200*ms), fault(nemesis.Cut, nemesis.Member, 2700*ms, 2800*ms))
	c.Tier, c.Network = 3, switchnet.Veth
	checkPasses(t, c)
}

// The planned cuts end before any lease. The run passes only because it extends them.
func TestRun_PutsGuaranteesAtRisk(t *testing.T) {
	c := short(t,
		fault(nemesis.CutPeers, nemesis.Follower, 200*ms, 300*ms),
		fault(nemesis.Cut, nemesis.Member, 200*ms, 300*ms),
		fault(nemesis.Cut, nemesis.Locker, 200*ms, 300*ms))
	c.Scenario.witnessed, c.Duration = true, 0
	page, err := os.ReadFile(checkPasses(t, c).Dir.Report())
	must.Succeed(t, err)
	for _, want := range []string{"after its lease had ended", "from an isolated owner", "from an isolated holder"} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the report lacks %q", want)
		}
	}
}

func TestRun_ShapingNeedsTAP(t *testing.T) {
	c := short(t, fault(nemesis.Cut, nemesis.Leader, 800*ms, 1200*ms), fault(nemesis.Lose, nemesis.Leader, 800*ms, 1200*ms))
	c.Tier, c.Network = 3, switchnet.Veth
	checkUnavailable(t, c, "/dev/net/tun")
}

func TestRun_DetectsUnfencedMembers(t *testing.T) {
	longtest.Skip(t)
	c := short(t, fault(nemesis.Cut, nemesis.Member, 3600*ms, 3900*ms))
	c.Binary = filepath.Join(built, "no-self-fence")
	c.Mutant = "no-self-fence"
	for _, m := range mutants.All() {
		if m.Name == c.Mutant {
			must.Succeed(t, m.Build(t.Context(), "../../..", c.Binary))
		}
	}
	for c.Seed = 1; c.Seed <= 6; c.Seed++ {
		report, err := Run(t.Context(), c)
		must.Succeed(t, err)
		results, err := Judge(report.Dir)
		must.Succeed(t, err)
		for _, x := range results.Checkers {
			if x.Checker == "owner" && x.Valid == check.False {
				t.Logf("seed %d: %s", c.Seed, x.Why)
				return
			}
		}
	}
	t.Error("found no overlapping owners, want a violation")
}

// This test needs root and either kind of network.
func TestRun_DetectsStaleLookups(t *testing.T) {
	longtest.Skip(t)
	checkPasses(t, expected(t, "stale-lookups"))
}

// These scenarios build a berth with skewable clocks.
func TestRun_DetectsExcessiveSkew(t *testing.T) {
	longtest.Skip(t)
	for _, name := range []string{"clocks-beyond", "server-clocks-beyond"} {
		t.Run(name, func(t *testing.T) {
			c := expected(t, name)
			c.Source = "../../.."
			checkPasses(t, c)
		})
	}
}

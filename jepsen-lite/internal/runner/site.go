package runner

import (
	"fmt"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/nemesis"
)

// Site is a network like those of production. Its processes use mutual TLS, and find the servers by
// their DNS names. The zero value is no site: IP addresses, and links without latency.
type Site struct {
	Name string
	// RoundTrip is the latency between any two processes.
	RoundTrip time.Duration
	// Timing is the servers' timing profile, and Lease the default member lease of that profile.
	Timing string
	Lease  time.Duration

	// shortLease replaces the default member lease, if it is not zero. Faults last as long as with the
	// default, and calls must succeed again as soon.
	shortLease time.Duration
}

var (
	zone    = Site{Name: "zone", RoundTrip: ms, Timing: "lan", Lease: 5 * time.Second}
	region  = Site{Name: "region", RoundTrip: 20 * ms, Timing: "lan", Lease: 5 * time.Second}
	regions = Site{Name: "regions", RoundTrip: 80 * ms, Timing: "wan", Lease: 10 * time.Second}

	shortLeaseZone = Site{Name: "short-lease", RoundTrip: ms, Timing: "lan", Lease: 5 * time.Second, shortLease: 2 * time.Second}
)

// Sites returns all sites: those with the default lease, starting with the lowest latency, and then
// the one with a short lease.
func Sites() []Site { return []Site{zone, region, regions, shortLeaseZone} }

// coveredFaults returns the faults that the availability rule covers with the site's member lease.
func (s Site) coveredFaults(faults []nemesis.Fault) (covered []nemesis.Fault) {
	if s.shortLease == 0 {
		return faults
	}
	for _, f := range faults {
		// The followers' test alone takes 1.5 s, which may be all that is left of a short lease.
		failsTest := f.Target == nemesis.Leader && (f.Kind == nemesis.DropLarge || f.Kind == nemesis.ClosePorts)
		if failsTest || f.Kind == nemesis.SlowFailover {
			continue
		}
		// A zone of five servers has two, and the second may be where a member waits for the next leader.
		if f.Target == nemesis.LeaderZone {
			f.Target = nemesis.Leader
		}
		covered = append(covered, f)
	}
	return covered
}

// coversBalancedMembers reports whether the availability rule covers a member that reaches only a load
// balancer. Its connections to a failed server can use up a short lease.
func (s Site) coversBalancedMembers() bool { return s.shortLease == 0 }

// inSite reports whether the scenario has a site.
func (s *Scenario) inSite() bool { return s.Site != Site{} }

// Label names the scenario's runs. In a site, it includes the site and the number of servers.
func (s *Scenario) Label() string {
	if !s.inSite() {
		return s.Name
	}
	return fmt.Sprintf("%s-%s-%d", s.Name, s.Site.Name, s.Servers)
}

// hasArrivals reports whether the workload includes calls at a fixed rate. An incident has its own
// callers.
func (s *Scenario) hasArrivals() bool { return s.inSite() && s.Incident == "" }

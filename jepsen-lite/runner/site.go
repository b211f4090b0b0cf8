package runner

import (
	"fmt"
	"time"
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
}

var (
	zone    = Site{Name: "zone", RoundTrip: ms, Timing: "lan", Lease: 5 * time.Second}
	region  = Site{Name: "region", RoundTrip: 20 * ms, Timing: "lan", Lease: 5 * time.Second}
	regions = Site{Name: "regions", RoundTrip: 80 * ms, Timing: "wan", Lease: 10 * time.Second}
)

// Sites returns all sites, starting with the lowest latency.
func Sites() []Site { return []Site{zone, region, regions} }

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

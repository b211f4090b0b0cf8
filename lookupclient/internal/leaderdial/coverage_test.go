package leaderdial

import (
	"slices"
	"strings"
	"testing"
)

// pairs parses "k1=v1 k2=v2".
func pairs(text string) map[string]string {
	m := map[string]string{}
	for _, pair := range strings.Fields(text) {
		k, v, _ := strings.Cut(pair, "=")
		m[k] = v
	}
	return m
}

// The server sN advertises the address aN, unless a row has another list. In each row s3 leads, and has no connection.
func TestCoverage(t *testing.T) {
	for _, tt := range []struct {
		name, configured, discovered, listed, via, leadsTo string
		round, reserve, leader, likely, guesses            string
	}{
		{
			name: "a list with a dead server", configured: "a1 a2 a3", via: "s1=a1 s2=a2", leadsTo: "a1=s1 a2=s2 a3=s3",
			round: "a1#s1 a2#s2", leader: "a3", likely: "a3",
		},
		{
			name: "a list without a majority", configured: "a1 a2 a3", via: "s2=a2", leadsTo: "a1=s1 a2=s2 a3=s3",
			round: "a2#s2 a1 a3", leader: "a3", likely: "a1 a3",
		},
		{
			name: "one address, just after the join", configured: "a1", discovered: "a2 a3", via: "s1=a1", leadsTo: "a1=s1",
			round: "a1#s1", reserve: "a2 a3", leader: "a3", guesses: "a2 a3",
		},
		{
			name: "NAT with a dead server", configured: "n1 n2 n3", discovered: "a1 a2 a3", via: "s1=n1 s2=n2", leadsTo: "n1=s1 n2=s2 n3=s3",
			round: "n1#s1 n2#s2", leader: "n3", likely: "n3",
		},
		{
			name: "a shared name with a new IP address", configured: "n1 n2 n4", discovered: "a1 a2 a3", via: "s1=n1 s2=n2", leadsTo: "n1=s1 n2=s2 n3=s3",
			round: "n1#s1 n2#s2", leader: "a3", likely: "n4",
		},
		{
			name: "a load balancer with a dead server", configured: "lb", discovered: "a1 a2 a3", via: "s1=lb s2=lb", leadsTo: "lb=s3",
			round: "lb#s1 lb#s2", leader: "a3", guesses: "lb a1 a2 a3",
		},
		{
			name: "a load balancer without a majority", configured: "lb", discovered: "a1 a2 a3", via: "s1=lb", leadsTo: "lb=s1",
			round: "lb#s1 lb", reserve: "a1 a2 a3", leader: "a3", guesses: "lb a1 a2 a3",
		},
		{
			name: "all servers advertise the load balancer", configured: "a3", listed: "a3 a3 a3", via: "s1=a3", leadsTo: "a3=s1",
			round: "a3#s1 a3", leader: "a3", guesses: "a3",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := coverage{
				via: pairs(tt.via), leadsTo: pairs(tt.leadsTo), listed: []string{"a1", "a2", "a3"},
				configured: strings.Fields(tt.configured), discovered: strings.Fields(tt.discovered),
			}
			if tt.listed != "" {
				c.listed = strings.Fields(tt.listed)
			}
			check := func(what string, got []string, want string) {
				if !slices.Equal(got, strings.Fields(want)) {
					t.Errorf("%s: got %q, want %q", what, got, want)
				}
			}
			check("round", c.round(), tt.round)
			check("reserve", c.reserve(c.round()), tt.reserve)
			check("leader", []string{c.endpointOf(Leader{Name: "s3", Address: "a3"})}, tt.leader)
			check("likely", slices.DeleteFunc(slices.Concat(c.configured, c.discovered), func(a string) bool { return !c.isLikely(a) }), tt.likely)
			if c.hasUnlocated() {
				check("guesses", c.guesses(), tt.guesses)
			} else {
				check("guesses", nil, tt.guesses)
			}
		})
	}
}

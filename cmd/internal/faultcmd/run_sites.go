package faultcmd

import (
	"slices"
	"strings"

	"github.com/berth/berth/cmd/internal/cli"
	jepsenlite "github.com/berth/berth/jepsen-lite"
)

// siteFlags holds the sites and the cluster sizes in which each scenario runs. If a list is empty, the
// scenario's own value applies.
type siteFlags struct {
	sites []string
	sizes []string
}

// clusterSizes holds the values of --cluster-size.
var clusterSizes = map[string]int{"3": 3, "5": 5}

func siteNames() (names []string) {
	for _, s := range jepsenlite.Sites() {
		names = append(names, s.Name)
	}
	return names
}

// combine returns each scenario in every combination of a site and a size.
func (f *siteFlags) combine(scenarios []jepsenlite.Scenario) ([]jepsenlite.Scenario, error) {
	if len(f.sizes) > 0 && len(f.sites) == 0 {
		return nil, cli.Usagef("--cluster-size needs --site")
	}
	scenarios, err := vary(scenarios, f.sizes, setClusterSize)
	if err != nil {
		return nil, err
	}
	return vary(scenarios, f.sites, setSite)
}

// vary returns a copy of the scenarios for each value, or the scenarios if there are no values.
func vary(scenarios []jepsenlite.Scenario, values []string, set func(*jepsenlite.Scenario, string) error) (all []jepsenlite.Scenario, err error) {
	if len(values) == 0 {
		return scenarios, nil
	}
	for _, value := range values {
		for _, s := range scenarios {
			if err := set(&s, value); err != nil {
				return nil, err
			}
			all = append(all, s)
		}
	}
	return all, nil
}

func setSite(s *jepsenlite.Scenario, name string) error {
	i := slices.Index(siteNames(), name)
	if i < 0 {
		return cli.Usagef("invalid --site %q: must be one of %s", name, strings.Join(siteNames(), ", "))
	}
	s.Site = jepsenlite.Sites()[i]
	return nil
}

func setClusterSize(s *jepsenlite.Scenario, size string) error {
	n, ok := clusterSizes[size]
	if !ok {
		return cli.Usagef("invalid --cluster-size %q: must be 3 or 5", size)
	}
	if s.Together && n < s.Servers {
		return cli.Usagef("invalid --cluster-size %d: %s has two faults at a time, and needs %d servers", n, s.Name, s.Servers)
	}
	s.Servers = n
	return nil
}

package localcluster

import (
	"fmt"
	"slices"
)

// revive starts the processes that have exited in the running cluster s, each with its previous
// arguments. It returns [ErrRunning] if none has exited, or if c describes another cluster.
func (c *Config) revive(s *State) (*Cluster, error) {
	if s.Complete() || !c.describes(s) {
		return nil, fmt.Errorf("%w, in %s", ErrRunning, c.Dir)
	}
	berth, err := executable() // the previous binary may be gone, as after go run
	if err != nil {
		return nil, err
	}
	renew := func(name string, pid int, args []string) {
		if pid == 0 {
			args[0] = berth
			c.note("starting %s again", name)
		}
	}
	for _, x := range s.Servers {
		renew(x.Name, x.PID, x.Args)
	}
	for _, h := range s.Hosts {
		renew(h.Name, h.PID, h.Args)
	}
	revived := &Cluster{state: s, revived: true}
	return revived, revived.launch(c)
}

// describes reports whether the running cluster s has the settings that c insists on.
func (c *Config) describes(s *State) bool {
	otherSize := c.FixedServers && c.Servers != len(s.Servers)
	otherPort := c.FixedPort && c.Port != PortAny && !slices.Contains(s.assignedPorts(), c.Port)
	keepsData := c.Ephemeral && !s.Ephemeral
	return !otherSize && !otherPort && !keepsData
}

// stored returns the state in the directory, which includes the processes that other callers of
// [Start] have revived. It returns nil if the cluster has since been removed, or stopped and started.
func (c *Cluster) stored() *State {
	own := c.State()
	s, err := Load(own.Directory)
	if err != nil || !s.Started.Equal(own.Started) {
		return nil
	}
	return s
}

// IsRunning reports whether any process of the cluster is running, whichever caller started it.
func (c *Cluster) IsRunning() bool {
	s := c.stored()
	return s != nil && s.IsRunning()
}

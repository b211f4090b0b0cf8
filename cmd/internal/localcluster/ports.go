package localcluster

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/berth/berth/internal/freeport"
)

// PortDefault is the first port of a local cluster. Server i uses three ports, starting at
// PortDefault + 10·i.
const PortDefault = 7420

const (
	portsPerServer = 10
	portStep       = 100
	portStepsMax   = 20
	loopback       = "127.0.0.1"
)

// PortsTakenError lists the ports that a cluster needs but that are in use.
type PortsTakenError struct{ Ports []int }

// Error lists the ports.
func (e *PortsTakenError) Error() string {
	var list []string
	for _, p := range e.Ports {
		list = append(list, strconv.Itoa(p))
	}
	if len(list) == 1 {
		return "port " + list[0] + " is in use"
	}
	return "ports " + strings.Join(list, ", ") + " are in use"
}

// ports returns the ports of a server in a cluster whose first port is base.
func ports(base, server int) []int {
	first := base + portsPerServer*server
	return []int{first, first + 1, first + 2}
}

// checkFree returns a [*PortsTakenError] if any of the ports is in use.
func checkFree(list []int) error {
	var taken []int
	for _, p := range list {
		l, err := net.Listen("tcp", net.JoinHostPort(loopback, strconv.Itoa(p)))
		if errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, syscall.EACCES) {
			taken = append(taken, p)
			continue
		}
		if err != nil {
			return fmt.Errorf("port %d: %w", p, err)
		}
		if err := l.Close(); err != nil {
			return err
		}
	}
	if len(taken) > 0 {
		return &PortsTakenError{taken}
	}
	return nil
}

// assignedPorts returns the ports of the servers, or nil if they have none yet.
func (s *State) assignedPorts() []int {
	var list []int
	for _, x := range s.Servers {
		for _, a := range []string{x.GRPC, x.Raft, x.HTTP} {
			if _, p, err := net.SplitHostPort(a); err == nil {
				n, _ := strconv.Atoi(p)
				list = append(list, n)
			}
		}
	}
	if len(list) != 3*len(s.Servers) {
		return nil
	}
	return list
}

// reservePorts assigns any free ports to the servers, preferably their previous ones, and reserves
// them. The reservation must outlast every server: the others keep contacting one that is down, and
// a new server of another cluster with its name and port would conclude that it has lost its disk.
func (s *State) reservePorts() (*freeport.Ports, error) {
	if previous := s.assignedPorts(); previous != nil {
		first := slices.Min(previous)
		if p, err := freeport.Reserve(first, slices.Max(previous)-first+1); err == nil {
			return p, nil
		}
	}
	p, err := freeport.Take(portsPerServer * len(s.Servers))
	if err != nil {
		return nil, err
	}
	if err := s.assignPorts(p.First); err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// choosePorts assigns ports from c.Port to the servers. Unless the port is fixed, they keep their
// previous ports if all are free.
func (c *Config) choosePorts(s *State) error {
	if c.FixedPort {
		return s.assignPorts(c.Port)
	}
	var first error
	if previous := s.assignedPorts(); previous != nil {
		first = checkFree(previous)
		if first == nil {
			return nil
		}
	}
	for base := range portStepsMax {
		base = c.Port + portStep*base
		err := s.assignPorts(base)
		_, isTaken := errors.AsType[*PortsTakenError](err)
		switch {
		case err == nil && first == nil:
			return nil
		case err == nil:
			c.note("note: %v; using ports from %d instead (set --port to make this an error)", first, base)
			return nil
		case !isTaken:
			return err
		case first == nil:
			first = err
		}
	}
	return first
}

// assignPorts assigns the ports from base to the servers. It assigns none if any is in use.
func (s *State) assignPorts(base int) error {
	var all []int
	for i := range s.Servers {
		all = append(all, ports(base, i)...)
	}
	if slices.Max(all) > 65535 {
		return fmt.Errorf("port %d is out of range", slices.Max(all))
	}
	if err := checkFree(all); err != nil {
		return err
	}
	at := func(port int) string { return net.JoinHostPort(loopback, strconv.Itoa(port)) }
	for i := range s.Servers {
		p := ports(base, i)
		s.Servers[i].GRPC, s.Servers[i].Raft, s.Servers[i].HTTP = at(p[0]), at(p[1]), at(p[2])
	}
	return nil
}

package localcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/berth/berth/internal/child"
	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/lookupclient"
)

// PortAny makes a cluster choose free ports.
const PortAny = 0

// Limits of a local cluster.
const (
	ServersMax = 9
	HostsMax   = 100
)

// Config configures a local cluster.
type Config struct {
	// Dir is the cluster's directory. Start creates it if necessary, and restarts the cluster that
	// it contains. If both that cluster and this one are ephemeral, the old one is removed instead.
	Dir string
	// Servers and Hosts are the numbers of servers and demo members. An existing cluster keeps its
	// servers. With FixedServers, a different number is an error.
	Servers, Hosts int
	FixedServers   bool
	// Kinds lists the kinds that the demo members host.
	Kinds []string
	// Port is the first port, or [PortAny]. If a port is in use, Start chooses others, or fails if
	// FixedPort is set.
	Port      int
	FixedPort bool
	// Ephemeral makes Stop remove the directory.
	Ephemeral bool
	// OTLP is the collector for traces and metrics. If it is empty, the environment decides.
	OTLP string
	// Detach lets the processes outlive this one.
	Detach bool
	// Note receives messages for the user. It may be nil.
	Note func(format string, args ...any)
}

func (c *Config) note(format string, args ...any) {
	if c.Note != nil {
		c.Note(format, args...)
	}
}

// Cluster is a local cluster in which this process has started some or all processes.
type Cluster struct {
	// Servers and Hosts are those processes, in the same order as in [State].
	Servers, Hosts []*Process

	mu    sync.Mutex
	state *State
	// revived means that the cluster was running, and this process started only what had exited.
	revived bool
	// The processes inherit the read end of a pipe and exit at EOF, so they exit with this process
	// even if it is killed.
	pipe, inherited *os.File
	ports           *freeport.Ports // the processes inherit the reservation; nil unless the port is PortAny
}

// ErrRunning means that the directory's cluster is already running.
var ErrRunning = errors.New("the cluster is already running")

// ErrForeignFiles means that the directory is not empty and contains no cluster.
var ErrForeignFiles = errors.New("the directory is not empty and contains no local cluster")

// ErrSize means that the number of servers or hosts is out of range.
var ErrSize = fmt.Errorf("a local cluster must have 1 to %d servers and 0 to %d hosts", ServersMax, HostsMax)

// Start starts a cluster and waits until all servers are voters and all members have joined. If it
// fails, it stops all processes and keeps their data. If ctx is done, an ephemeral cluster's data
// is removed.
//
// If the cluster is running, Start starts only the processes that have exited. If that fails, it
// leaves the others and the data alone.
func Start(ctx context.Context, config Config) (_ *Cluster, err error) {
	if config.Servers < 1 || config.Servers > ServersMax || config.Hosts < 0 || config.Hosts > HostsMax {
		return nil, ErrSize
	}
	// The printed command lines must work from any directory.
	if config.Dir, err = filepath.Abs(config.Dir); err != nil {
		return nil, err
	}
	c, err := config.startProcesses()
	defer func() {
		switch {
		case err == nil || c == nil:
		case ctx.Err() != nil && !c.revived:
			err = errors.Join(err, c.Stop())
		default:
			c.stop()
		}
	}()
	if err != nil {
		return nil, err
	}
	return c, c.awaitReady(ctx, &config)
}

// startProcesses starts the processes. After an error, the cluster has those that were started. It
// holds the directory lock, so a concurrent call gets [ErrRunning].
func (c *Config) startProcesses() (*Cluster, error) {
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return nil, err
	}
	defer lockDir(c.Dir)()
	if s, err := Load(c.Dir); err == nil && s.IsRunning() {
		return c.revive(s)
	}
	s, err := c.prepare()
	if err != nil {
		return nil, err
	}
	started := &Cluster{state: s}
	if c.Port == PortAny {
		started.ports, err = s.reservePorts()
	} else {
		err = c.choosePorts(s)
	}
	if err != nil {
		return nil, err
	}
	if err := c.assignCommands(s); err != nil {
		return started, err
	}
	return started, started.launch(c)
}

// prepare loads or creates the state of a cluster that is not running.
func (c *Config) prepare() (*State, error) {
	s, err := Load(c.Dir)
	if err == nil && s.Ephemeral && c.Ephemeral { // left behind by a crash
		if err := s.clear(); err != nil {
			return nil, err
		}
		s, err = Load(c.Dir)
	}
	switch {
	case errors.Is(err, ErrNoCluster):
		if list, err := os.ReadDir(c.Dir); err == nil && len(list) > 0 {
			return nil, fmt.Errorf("%w: %s", ErrForeignFiles, c.Dir)
		}
		s = &State{Directory: c.Dir, Servers: make([]Server, c.Servers)}
		for i := range s.Servers {
			s.Servers[i].Name = fmt.Sprintf("s%d", i+1)
		}
	case err != nil:
		return nil, err
	case len(s.Servers) != c.Servers && c.FixedServers:
		return nil, fmt.Errorf("the cluster in %s has %d servers, not %d: "+
			"use the same number, or choose another directory", c.Dir, len(s.Servers), c.Servers)
	}
	s.Ephemeral = c.Ephemeral // overrides the setting of the previous start
	s.Started = time.Now()
	return s, nil
}

// assignCommands assigns command lines to the servers, which must have ports, and to the members.
func (c *Config) assignCommands(s *State) error {
	berth, err := executable()
	if err != nil {
		return err
	}
	var raft []string
	for _, x := range s.Servers {
		raft = append(raft, x.Raft)
	}
	var sharedFlags []string // for both servers and members
	if c.OTLP != "" {
		sharedFlags = []string{"--otlp-endpoint", c.OTLP}
	}
	for i := range s.Servers {
		x := &s.Servers[i]
		serve := child.Server{
			Name:    x.Name,
			DataDir: filepath.Join(s.Directory, x.Name),
			Raft:    x.Raft,
			GRPC:    x.GRPC,
			HTTP:    x.HTTP,
			Join:    raft,
			Expect:  len(s.Servers),
		}
		x.Args = slices.Concat([]string{berth}, serve.Args(sharedFlags...), []string{"--development"})
	}
	s.Kinds, s.Hosts = c.Kinds, nil
	for i := range c.Hosts {
		name := fmt.Sprintf("host-%d", i+1)
		s.Hosts = append(s.Hosts, Host{Name: name, Args: append([]string{berth, "host", "--name", name,
			"--server", strings.Join(s.Addresses(), ","), "--kinds", strings.Join(c.Kinds, ",")}, sharedFlags...)})
	}
	return nil
}

// launch starts the processes that are not running.
func (c *Cluster) launch(config *Config) error {
	// first, because files without cluster.json would cause ErrForeignFiles
	if err := c.state.save(); err != nil {
		return err
	}
	if !config.Detach {
		r, w, err := os.Pipe()
		if err != nil {
			return err
		}
		c.inherited, c.pipe = r, w
	}
	var reservation []*os.File
	if c.ports != nil {
		reservation = c.ports.Files()
	}
	process := func(name string, args []string) *Process {
		return &Process{
			Name:        name,
			Args:        args,
			log:         filepath.Join(c.state.Directory, name+".log"),
			pipe:        c.inherited,
			reservation: reservation,
		}
	}
	for i := range c.state.Servers {
		x := &c.state.Servers[i]
		if x.PID != 0 {
			continue
		}
		p := process(x.Name, x.Args)
		if err := p.start(); err != nil {
			return err
		}
		c.Servers, x.PID = append(c.Servers, p), p.PID()
	}
	for i := range c.state.Hosts {
		h := &c.state.Hosts[i]
		if h.PID != 0 {
			continue
		}
		p := process(h.Name, h.Args)
		if err := p.start(); err != nil {
			return err
		}
		c.Hosts, h.PID = append(c.Hosts, p), p.PID()
	}
	return c.state.save()
}

// Client returns a client of the cluster.
func (c *Cluster) Client() (*lookupclient.Client, error) {
	return lookupclient.Open(lookupclient.Config{Servers: c.state.Addresses()})
}

// State returns a copy of the cluster's state.
func (c *Cluster) State() State {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := *c.state
	s.Servers, s.Hosts = slices.Clone(s.Servers), slices.Clone(s.Hosts)
	return s
}

// Server returns the process of the named server, or nil if there is none.
func (c *Cluster) Server(name string) *Process {
	for _, p := range c.Servers {
		if p.Name == name {
			return p
		}
	}
	return nil
}

// Restart starts a server that has exited, with the same command line.
func (c *Cluster) Restart(p *Process) error {
	if err := p.start(); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.state.Servers {
		if c.state.Servers[i].Name == p.Name {
			c.state.Servers[i].PID = p.PID()
		}
	}
	return c.state.save()
}

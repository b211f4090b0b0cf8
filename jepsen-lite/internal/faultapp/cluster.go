package faultapp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/berth/berth/internal/child"
	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/jepsen-lite/internal/holdproxy"
	"github.com/berth/berth/jepsen-lite/internal/rundir"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

const (
	serverName = "s1"
	portsEach  = 4 // of the server, and of an instance
	// deadHost is what the server advertises. A client tries that address if its own is unresponsive,
	// and would evade a partition if it led to the server.
	deadHost = "127.0.0.2"
)

var instanceNames = []string{"app-1", "app-2", "app-3"}

// cluster is the server, the instances of the service, and their proxies.
type cluster struct {
	processes *processes
	ports     *freeport.Ports
	server    process
	address   string // of the server, without a proxy
	dataDir   string
	client    *lookupclient.Client
	instances []*instance
	database  holdproxy.Database
	logWait   func(what string)
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// start starts everything. The proxies stop when ctx is done. Call close even after an error.
func (c *cluster) start(ctx context.Context, config *Config, dir rundir.Dir, runID string) (err error) {
	if c.processes, err = newProcesses(config.Binary); err != nil {
		return err
	}
	if c.ports, err = freeport.Take(portsEach * (1 + len(instanceNames))); err != nil {
		return err
	}
	if err := c.startServer(ctx, config, dir); err != nil {
		return fmt.Errorf("start the server: %w", err)
	}
	for range instanceNames {
		if err := c.addInstance(ctx, config, dir, runID); err != nil {
			return err
		}
	}
	for i, in := range c.instances {
		in.next = c.instances[(i+1)%len(c.instances)]
	}
	// The first starts alone, because it may create tables, or be compiled by go run.
	if err := c.startInstances(ctx, c.instances[:1]); err != nil {
		return err
	}
	return c.startInstances(ctx, c.instances[1:])
}

func (c *cluster) startInstances(ctx context.Context, list []*instance) error {
	for _, in := range list {
		if err := in.start(); err != nil {
			return &SetupError{Err: fmt.Errorf("cannot start %s: %w", in.name, err)}
		}
	}
	for _, in := range list {
		if err := c.awaitMember(ctx, in, 0); err != nil {
			return &SetupError{Err: err, Output: in.lastOutput()}
		}
	}
	return nil
}

func (c *cluster) startServer(ctx context.Context, config *Config, dir rundir.Dir) error {
	folder, err := dir.Server(serverName)
	if err != nil {
		return err
	}
	port := c.ports.First
	c.address, c.dataDir = loopback(port), filepath.Join(folder, "data")
	if err := c.createState(ctx, config.Binary); err != nil {
		return err
	}
	server := child.Server{Name: serverName, DataDir: c.dataDir, GRPC: c.address, Raft: loopback(port + 1), HTTP: loopback(port + 2)}
	args := server.Args("--development", "--advertise", deadHost, "--timing", "local",
		"--member-ttl", config.Lease.String(), "--read-lease", "1s")
	c.server = process{name: serverName, log: filepath.Join(folder, "stdout.log"), all: c.processes}
	c.server.args = append([]string{config.Binary}, args...)
	if err := c.server.start(); err != nil {
		return err
	}
	if !poll(ctx, startTimeout, func() bool { return accepts(c.address) || !c.server.running() }) || !c.server.running() {
		return errors.New(c.server.lastOutput())
	}
	c.client, err = lookupclient.Open(lookupclient.Config{Servers: []string{c.address}, ServersOnly: true, Timeout: startTimeout / 2})
	return err
}

// createState gives the server a state whose epochs need 63 bits. A service that keeps an epoch in a smaller type would
// otherwise pass, and fail in production after the first restore.
func (c *cluster) createState(ctx context.Context, binary string) error {
	restore := c.processes.command(ctx, serverName, binary, "snapshot", "restore", "--empty", "--holders-ended",
		"--name", serverName, "--data-dir", c.dataDir, "--above-generation", strconv.Itoa(placement.TestGeneration-1))
	if output, err := restore.CombinedOutput(); err != nil {
		return fmt.Errorf("create its state: %w: %s", err, output)
	}
	return nil
}

func (c *cluster) addInstance(ctx context.Context, config *Config, dir rundir.Dir, runID string) error {
	name := instanceNames[len(c.instances)]
	folder, err := dir.Member(name)
	if err != nil {
		return err
	}
	in := &instance{port: c.ports.First + portsEach*(1+len(c.instances))}
	server, err := in.link.Listen(ctx, c.address)
	if err != nil {
		return err
	}
	var database string
	if config.Database != "" {
		if database, err = c.database.Listen(ctx, name, config.Database); err != nil {
			return err
		}
	}
	// An agent would choose any free port for its peers, and its member could not be recognized.
	env := []string{"BERTH_SERVER=" + server, "BERTH_PEER_LISTEN=" + loopback(in.port+3)}
	in.process = process{name: name, log: filepath.Join(folder, "stdout.log"), env: env, all: c.processes}
	fill := strings.NewReplacer("{name}", name, "{run}", runID, "{server}", server, "{database}", database,
		"{listen}", in.listen(), "{port2}", strconv.Itoa(in.port+1), "{port3}", strconv.Itoa(in.port+2))
	in.args = config.fillCommand(fill)
	c.instances = append(c.instances, in)
	return nil
}

func (c *cluster) killInstances() (err error) {
	for _, in := range c.instances {
		err = errors.Join(err, in.kill())
	}
	return err
}

func (c *cluster) close() error {
	if c.processes == nil {
		return nil
	}
	if c.ports != nil {
		defer c.ports.Close()
	}
	if c.client != nil {
		_ = c.client.Close() // it has no member or session to end
	}
	return errors.Join(c.killInstances(), c.server.kill(), c.processes.close(), os.RemoveAll(c.dataDir))
}

// placements returns the settled placements of a key. A service may use a key in several kinds, or
// add a prefix to it.
func (c *cluster) placements(ctx context.Context, k *key) (found []*apiv1.Placement, err error) {
	request := &apiv1.ListRequest{Phase: apiv1.Placement_SETTLED}
	for {
		page, err := apiv1.NewPlacementsClient(c.client.Conn()).List(ctx, request)
		if err != nil {
			return nil, fmt.Errorf("list the placements: %w", err)
		}
		for _, p := range page.Placements {
			// A short key from --prepare, such as 7, is part of other keys by chance.
			embedded := len(k.name) >= keyLetters && strings.Contains(p.Key, k.name)
			if p.Key == k.name || embedded {
				found = append(found, p)
			}
		}
		if request.PageToken = page.NextPageToken; request.PageToken == "" {
			return found, nil
		}
	}
}

// cordonOthers makes in the only instance that gets new keys, or undoes that.
func (c *cluster) cordonOthers(ctx context.Context, in *instance, on bool) (err error) {
	for other := in.next; other != in; other = other.next {
		request := &apiv1.CordonMemberRequest{Name: string(other.member), Off: !on}
		_, failure := apiv1.NewMembersClient(c.client.Conn()).CordonMember(ctx, request)
		// An instance that has lost its lease returns without a cordon.
		if reason, _, _ := apiv1.ReasonOf(failure); reason != apiv1.ReasonMemberUnknown {
			err = errors.Join(err, failure)
		}
	}
	return err
}

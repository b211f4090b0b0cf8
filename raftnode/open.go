package raftnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api"
	"github.com/berth/berth/raftnode/internal/consensus/storage"
	"github.com/berth/berth/raftnode/internal/peers/bootstrap"
	"github.com/berth/berth/raftnode/internal/peers/membership"
	"github.com/berth/berth/raftnode/internal/peers/peer"
	"github.com/berth/berth/raftnode/internal/peers/read"
	"github.com/berth/berth/raftnode/internal/port"
)

// Open starts a server. It returns as soon as the server listens, which may be before the cluster
// has formed.
//
// It returns the errors of [Config.Validate], a [*FieldError] if an empty data directory needs Join or
// Expect, an error if it cannot listen, or a [*RefusedError] if the data directory cannot be used.
func Open(c Config) (*Node, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if c.mustHaveData() && storage.HasNoCluster(c.DataDir) {
		return nil, errors.Join(c.noClusterError()) // a list, like those of Validate
	}
	n := &Node{config: c.withDefaults(), started: time.Now(), done: make(chan struct{})}
	n.config.Logger = safeLogger{n.config.Logger}
	n.ctx, n.cancel = context.WithCancelCause(context.Background())
	n.metrics = newMetrics(n)
	n.metrics.registry.MustRegister(hostCollector{n})
	n.memberLog = newMemberLog(n.config.Logger, n.metrics.registry)
	n.tracing = newTracing(c.TracerProvider)
	n.security = newSecurity(&n.config, &n.addresses)
	n.api = api.New(backend{n}, n.tracing.tracer)
	n.api.Problems = n.problems
	n.api.Ready = n.Ready
	n.api.Stops = n.config.stopLog()
	if err := n.open(); err != nil {
		n.cancel(err)
		return nil, errors.Join(err, n.closeComponents(context.Background()))
	}
	n.logSettings()
	n.monitorCertificate()
	n.tasks.Go(func() { n.loopback.run(n.ctx, &n.config) })
	n.tasks.Go(func() { n.bootstrap.Discover(n.ctx) })
	n.tasks.Go(func() {
		if err := n.run(); err != nil {
			n.stop(err)
		}
	})
	n.tasks.Go(func() { n.memberLog.run(n.ctx) })
	go n.awaitShutdown()
	return n, nil
}

// open opens the data directory and the ports, which do not depend on the cluster.
func (n *Node) open() error {
	if err := n.openKeys(); err != nil {
		return errors.Join(tlsFieldErrors(err)...)
	}
	if err := n.checkOwnRole(); err != nil {
		return errors.Join(err) // like the errors of Validate
	}
	isNew, err := n.openDir()
	if err != nil {
		return err
	}
	if err := n.loadSettings(); err != nil {
		return err
	}
	n.loadRevocations()
	n.rememberCallers()
	n.monitor = n.newMonitor()
	n.metrics.registry.MustRegister(n.monitor)
	if err := n.openRaftPort(); err != nil {
		return err
	}
	if err := n.listen(); err != nil {
		return err
	}
	if isNew {
		if err := n.claimDir(); err != nil {
			return err
		}
	}
	n.port.Start()
	return nil
}

// openRaftPort listens on the Raft port, without accepting connections yet, and creates the
// components that use it.
func (n *Node) openRaftPort() (err error) {
	c, local := &n.config, localServer{n}
	election := func() time.Duration { return n.inForce().timing().Election }
	n.bootstrap = bootstrap.New(local, bootstrap.Config{
		Name:            c.Name,
		Slot:            c.Slot,
		DataDir:         c.DataDir,
		Join:            c.Join,
		Lookup:          c.Seams.LookupHost,
		Expect:          c.Expect,
		Limits:          bootstrap.Limits{Placements: c.PlacementsMax, Alarms: c.AlarmsMax},
		SavedAddresses:  n.dir.LoadAddresses(),
		Cluster:         c.JoinCluster,
		Settings:        n.settings,
		ElectionTimeout: election(),
		Started:         n.started,
		OnGarbage:       n.metrics.garbage.Inc,
		Logger:          c.Logger,
	})
	n.port, err = port.Open(peer.TLSNetwork{Network: c.Seams.Network, Keys: n.keys}, c.RaftAddress, n.bootstrap)
	if err != nil {
		return listenError("Raft", c.RaftAddress, err)
	}
	n.port.LimitHandshakes(func() int { return c.connectionBudget().Handshakes })
	n.loopback.add(c, "--raft-addr", c.RaftAddress, n.port.Address())
	n.raftAddress = c.advertisedAddress(c.RaftAddress, n.port.Address())
	n.listening.raftAddress = n.port.Address().String()
	n.bootstrap.Bind(n.port, n.raftAddress)

	n.peers = peer.NewPool(n.ctx, peer.PoolConfig{
		Name: c.Name, Port: n.port, Resolve: n.bootstrap.Resolve, ElectionTimeout: election,
		DialOptions: n.tracing.dialOptions(),
	})
	n.membership = membership.New(membership.Config{
		Name: c.Name, Conn: n.peers.Conn, IsKnown: n.bootstrap.IsKnown, Logger: c.Logger,
		DefaultStrategy: cmp.Or(c.Seams.DefaultStrategy, placement.Balanced{}.Name()),
	})
	reads := read.Config{Name: c.Name, Conn: n.peers.Conn, Now: c.Seams.Now, Logger: c.Logger}
	n.readIndex = read.NewIndexBatcher(n.ctx, &n.tasks, n.group, reads)
	n.readLease = read.NewLeaseRenewer(reads)
	n.peerService = &peer.Service{
		Server: local, Name: c.Name, Slot: c.Slot, Version: c.Version, Pool: n.peers, Membership: n.membership, Report: n.monitor.Report,
		Ready: n.Ready, Started: n.started, Uses: n.lastCertificates,
		Keys: n.keys, ReadLease: func() time.Duration { return n.inForce().readLease() }, RenewalDelayMax: keepaliveBatchDelay,
	}
	return nil
}

func listenError(what, address string, err error) error {
	return fmt.Errorf("listen for %s on %s: %w", what, address, err)
}

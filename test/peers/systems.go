//go:build linux

package main

import (
	"context"
	"io"
	"slices"
	"strings"
)

// client calls a cluster. It is safe for concurrent use.
type client interface {
	// Place gives an identity an owner unless it has one. When it returns, a majority has stored it.
	Place(ctx context.Context, key string) error
	// Lookup reads the owner of a placed identity, linearizably if the system supports that.
	Lookup(ctx context.Context, key string) error
	// Lock acquires and releases an uncontended lock.
	Lock(ctx context.Context, caller int) error
}

// keyFinder looks up keys that may have no owner.
type keyFinder interface {
	// IsPlaced reports whether a key has an owner. The result is linearizable.
	IsPlaced(ctx context.Context, key string) (bool, error)
}

// system is a cluster of three servers and its client.
type system interface {
	client
	// Processes returns the system's processes.
	Processes() *processes
	// Close stops the client and the servers.
	Close()
}

// consensusSystem is a system that is also measured with batches and a failing leader.
type consensusSystem interface {
	system
	// PlaceOneCommit is Place without waiting for the owner's confirmation.
	PlaceOneCommit(ctx context.Context, key string) error
	// PlaceAll is Place for BatchSize identities.
	PlaceAll(ctx context.Context, keys []string) error
	BatchSize() int
	// LookupByQuorum is Lookup without reliance on clocks.
	LookupByQuorum(ctx context.Context, key string) error
	// NewClient returns another client, with its own connections and lock session.
	NewClient(ctx context.Context) (client, io.Closer, error)
	// ClientOf returns a client that calls only one server, counted from 0.
	ClientOf(server int) (keyFinder, io.Closer, error)
	// Leader returns the name of the leader's process.
	Leader(ctx context.Context) (string, error)
}

// starter starts a system, which owns the empty directory dir until Close.
type starter func(ctx context.Context, dir string, callers int) (system, error)

// with calls f with a new cluster, and removes that afterwards.
func (start starter) with(ctx context.Context, callers int, f func(system) error) error {
	return inTempDir(func(dir string) error {
		running, err := start(ctx, dir, callers)
		if err != nil {
			return err
		}
		defer running.Close()
		return f(running)
	})
}

// contender describes a system that can be started.
type contender struct {
	name  string
	start starter
	// startOrdinary returns an ordinarySystem, for the operations idle and steady.
	startOrdinary starter
	// operations lists what is measured. Except for basicOperations, start must return a consensusSystem.
	operations []string
	// same maps an operation to an earlier one that makes the same calls, and whose sample it can use.
	same map[string]string
}

// earlierName is the system that runs the binary of -earlier.
const earlierName = "berth-earlier"

// isEarlier reports whether the system needs -earlier.
func (c contender) isEarlier() bool { return strings.HasPrefix(c.name, earlierName) }

var (
	basicOperations    = []string{"place", "lookup", "lock and unlock"}
	activateOperations = []string{"place", "place all"}
	etcdSame           = map[string]string{"place on-place": "place", "lookup by quorum": "lookup"}
)

// systems lists what is compared. A client of etcd that calls only the leader saves a hop, so it is the
// one for the low rates. It cannot fail over.
var systems = []contender{
	{
		name: "berth", start: berthWith(currentBerth, demoMember), operations: allOperations,
		startOrdinary: berthWith(currentBerth, activatingMember(keyLifetime)),
	},
	{
		name: earlierName, start: berthWith(earlierBerth, demoMember), operations: allOperations,
		startOrdinary: berthWith(earlierBerth, activatingMember(keyLifetime)),
	},
	{name: "berth-activate", start: berthWith(currentBerth, activatingMember(0)), operations: activateOperations},
	{name: earlierName + "-activate", start: berthWith(earlierBerth, activatingMember(0)), operations: activateOperations},
	{name: "etcd", start: startEtcd, operations: slices.Concat(rateOperations, []string{"unplaced", "failover"}), same: etcdSame},
	{
		name: "etcd-leader", start: startEtcdAtLeader, operations: slices.Concat(rateOperations, lowRateOperations), same: etcdSame,
		startOrdinary: startEtcdWithSessions,
	},
	{name: "ZooKeeper", start: startZooKeeper, operations: basicOperations},
	{name: "Redis", start: startRedis, operations: basicOperations},
}

func systemNames() (names []string) {
	for _, s := range systems {
		names = append(names, s.name)
	}
	return names
}

//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/berth/berth/internal/child"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

const (
	// confirmedKind has the default settings: Place returns after the owner has confirmed.
	confirmedKind = "cart"
	// onPlaceKind is settled by the first commit.
	onPlaceKind = "item"
)

// berth is a cluster whose members are processes.
type berth struct {
	*processes
	program   string   // the berth binary
	servers   []string // gRPC addresses
	flags     []string // of the servers
	tls       lookupclient.TLSFiles
	serverTLS lookupclient.TLSFiles // the same, unless -rsa is set
	client    *lookupclient.Client
	session   func() (*lookupclient.Session, error) // opens it on first use, because it writes to the log
}

// berthWith returns the function that starts a cluster with three such members. The client is this
// version's, whichever binary program returns.
func berthWith(program func() string, member memberCommand) starter {
	return func(ctx context.Context, dir string, _ int) (system, error) {
		return startBerth(ctx, program(), dir, 3, member)
	}
}

func currentBerth() string { return binary("berth") }
func earlierBerth() string { return *earlier }

func startBerth(ctx context.Context, program, dir string, members int, member memberCommand, flags ...string) (*berth, error) {
	p, err := newProcesses(dir)
	if err != nil {
		return nil, err
	}
	b := &berth{processes: p, program: program, flags: flags}
	if err := b.startAll(ctx, members, member); err != nil {
		b.Close()
		return nil, err
	}
	return b, nil
}

func (b *berth) startAll(ctx context.Context, members int, member memberCommand) (err error) {
	if *withTLS {
		if err := b.issueCertificate(); err != nil {
			return err
		}
	}
	for i := range serverNames {
		b.servers = append(b.servers, b.address(i, 0))
		err = errors.Join(err, b.startServer(i))
	}
	servers := strings.Join(b.servers, ",")
	for i := range members {
		name := fmt.Sprint("m", i+1)
		program, args := member(b.program, name, servers)
		err = errors.Join(err, b.start(name, program, b.withTLSFlags(args...)...))
	}
	if err != nil {
		return err
	}
	if err := b.connect(ctx); err != nil {
		return err
	}
	if err := awaitReady(ctx, func(ctx context.Context) error {
		list, err := b.members(ctx)
		if err == nil && len(list) < members {
			err = fmt.Errorf("%d of %d members have joined", len(list), members)
		}
		return err
	}); err != nil {
		return err
	}
	set := exec.CommandContext(ctx, b.program, b.withTLSFlags("kind", "set", onPlaceKind, "--settle", "on-place", "--server", servers)...)
	if out, err := set.CombinedOutput(); err != nil {
		return fmt.Errorf("berth kind set: %w: %s", err, out)
	}
	return nil
}

// issueCertificate issues one certificate for all processes, and with -rsa another for the servers.
func (b *berth) issueCertificate() error {
	ca, _, err := mtls.OpenAuthority(filepath.Join(b.dir, "certs"))
	if err == nil {
		b.tls, err = ca.IssueProfile("all", 24*time.Hour, mtls.Profile{Role: role.Server, Hosts: []string{"127.0.0.1"}})
	}
	b.serverTLS = b.tls
	if err == nil && *rsaBits > 0 {
		b.serverTLS, err = withRSAKey(b.tls, *rsaBits)
	}
	return err
}

// withTLSFlags completes the arguments of a command of berth.
func (b *berth) withTLSFlags(args ...string) []string { return appendTLSFlags(args, b.tls) }

func appendTLSFlags(args []string, files lookupclient.TLSFiles) []string {
	if !*withTLS {
		return args
	}
	return append(args, "--tls-cert", files.Cert, "--tls-key", files.Key, "--tls-ca", files.CA)
}

// connect gives b a new client.
func (b *berth) connect(ctx context.Context) (err error) {
	b.client, err = b.open()
	b.session = sync.OnceValues(func() (*lookupclient.Session, error) {
		return b.client.OpenSession(ctx, lookupclient.SessionConfig{Holder: "peers"})
	})
	return err
}

func (b *berth) NewClient(ctx context.Context) (client, io.Closer, error) {
	other := *b
	err := other.connect(ctx)
	return &other, other.client, err
}

var serverNames = []string{"s1", "s2", "s3"}

// startServer starts or restarts a server, counted from 0.
func (b *berth) startServer(i int) error {
	name, join := serverNames[i], []string{b.address(0, 1), b.address(1, 1), b.address(2, 1)}
	serve := child.Server{
		Name: name, DataDir: name,
		GRPC: b.address(i, 0), Raft: b.address(i, 1), HTTP: b.address(i, 2),
		Join: join, Expect: 3,
	}
	return b.start(name, b.program, appendTLSFlags(serve.Args(b.flags...), b.serverTLS)...)
}

// open returns a new client with the default configuration.
func (b *berth) open() (*lookupclient.Client, error) {
	return lookupclient.Open(lookupclient.Config{Servers: b.servers, TLS: b.tls})
}

func (b *berth) members(ctx context.Context) ([]*apiv1.Member, error) {
	resp, err := apiv1.NewMembersClient(b.client.Conn()).ListMembers(ctx, &apiv1.ListMembersRequest{})
	return resp.GetMembers(), err
}

func (b *berth) Place(ctx context.Context, key string) error {
	_, _, err := b.client.Place(ctx, placement.Identity{Kind: confirmedKind, Key: key})
	return err
}

func (b *berth) PlaceOneCommit(ctx context.Context, key string) error {
	_, _, err := b.client.Place(ctx, placement.Identity{Kind: onPlaceKind, Key: key})
	return err
}

func (b *berth) BatchSize() int { return lookupclient.BatchMax }

func (b *berth) PlaceAll(ctx context.Context, keys []string) error {
	return placeAll(ctx, b.client, identities(confirmedKind, keys))
}

func identities(kind string, keys []string) []placement.Identity {
	ids := make([]placement.Identity, len(keys))
	for i, key := range keys {
		ids[i] = placement.Identity{Kind: kind, Key: key}
	}
	return ids
}

// placeAll places ids and returns the first error.
func placeAll(ctx context.Context, c *lookupclient.Client, ids []placement.Identity) error {
	results, err := c.PlaceAll(ctx, ids)
	for i := 0; i < len(results) && err == nil; i++ {
		err = results[i].Err
	}
	return err
}

func (b *berth) Lookup(ctx context.Context, key string) error {
	_, err := b.client.Lookup(ctx, placement.Identity{Kind: confirmedKind, Key: key})
	return err
}

func (b *berth) LookupByQuorum(ctx context.Context, key string) error {
	_, err := b.client.LookupAt(ctx, placement.Identity{Kind: confirmedKind, Key: key}, lookupclient.Read{Level: lookupclient.Leader})
	return err
}

// Retire leaves the release to the member's idle timeout.
func (b *berth) Retire(context.Context, string) error { return nil }

// ClientOf returns a client that calls only one server.
func (b *berth) ClientOf(server int) (keyFinder, io.Closer, error) {
	c, err := lookupclient.Open(lookupclient.Config{Servers: b.servers[server : server+1], ServersOnly: true, TLS: b.tls})
	return &berth{client: c}, c, err
}

func (b *berth) IsPlaced(ctx context.Context, key string) (bool, error) {
	err := b.Lookup(ctx, key)
	if errors.Is(err, lookupclient.ErrNotPlaced) {
		return false, nil
	}
	return err == nil, err
}

// LogIndex uses a stale read, because the other levels may write an entry.
func (b *berth) LogIndex(ctx context.Context) (uint64, error) {
	resp, err := apiv1.NewPlacementsClient(b.client.Conn()).BatchLookup(ctx, &apiv1.BatchLookupRequest{Level: apiv1.Level_STALE})
	return resp.GetRead().GetIndex(), err
}

func (b *berth) Lock(ctx context.Context, caller int) error {
	session, err := b.session()
	if err != nil {
		return err
	}
	l, err := session.Acquire(ctx, "lock-"+strconv.Itoa(caller), lookupclient.LockOptions{})
	if err != nil {
		return err
	}
	return l.Release(ctx)
}

func (b *berth) Leader(ctx context.Context) (string, error) {
	read, err := b.leaderRead(ctx)
	return read.GetServedBy(), err
}

// leaderRead returns the leader's name and term, from a call that only the leader serves.
func (b *berth) leaderRead(ctx context.Context) (*apiv1.Read, error) {
	resp, err := apiv1.NewLocksClient(b.client.Conn()).ListLocks(ctx, &apiv1.ListLocksRequest{PageSize: 1})
	return resp.GetRead(), err
}

func (b *berth) Close() {
	if b.client != nil {
		_ = b.client.Close()
	}
	b.processes.Close()
}

//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

// etcd is used as its documentation recommends: a transaction that creates a key unless it exists, a
// linearizable range, and the mutex of package concurrency.
type etcd struct {
	*processes
	client  *clientv3.Client
	session func() (*concurrency.Session, error) // opens it on first use
}

// startEtcdAtLeader starts etcd with a client that calls only the leader. By default, the client
// spreads its calls over all servers.
func startEtcdAtLeader(ctx context.Context, dir string, callers int) (system, error) {
	s, err := startEtcd(ctx, dir, callers)
	if err != nil {
		return nil, err
	}
	e := s.(*etcd)
	leader, err := e.leaderIndex(ctx)
	if err != nil {
		e.Close()
		return nil, err
	}
	e.client.SetEndpoints("http://" + e.address(leader, 0))
	return e, nil
}

// startEtcdWithSessions is startEtcdAtLeader with three more processes, which each keep a session.
func startEtcdWithSessions(ctx context.Context, dir string, callers int) (system, error) {
	s, err := startEtcdAtLeader(ctx, dir, callers)
	if err != nil {
		return nil, err
	}
	const sessions = 3
	e := s.(*etcd)
	args := append([]string{"-role", "etcd-session"}, e.client.Endpoints()...)
	for i := range sessions {
		err = errors.Join(err, e.start(fmt.Sprint("m", i+1), "/proc/self/exe", args...))
	}
	if err == nil {
		err = awaitReady(ctx, func(ctx context.Context) error {
			resp, err := e.client.Leases(ctx)
			if err == nil && len(resp.Leases) < sessions {
				err = fmt.Errorf("%d of %d sessions are open", len(resp.Leases), sessions)
			}
			return err
		})
	}
	if err != nil {
		e.Close()
		return nil, err
	}
	return e, nil
}

// runEtcdSession keeps a session until ctx is done.
func runEtcdSession(ctx context.Context, endpoints []string) error {
	var e etcd
	if err := e.connect(endpoints); err != nil {
		return err
	}
	defer e.client.Close()
	session, err := concurrency.NewSession(e.client, concurrency.WithTTL(int(ownerLease.Seconds())))
	if err != nil {
		return err
	}
	select {
	case <-session.Done():
		return errors.New("the session has expired")
	case <-ctx.Done():
		return nil
	}
}

func startEtcd(ctx context.Context, dir string, _ int) (system, error) {
	s, err := newProcesses(dir)
	if err != nil {
		return nil, err
	}
	e := &etcd{processes: s}
	var cluster, endpoints []string
	for i := range 3 {
		cluster = append(cluster, fmt.Sprintf("s%d=http://%s", i+1, s.address(i, 1)))
		endpoints = append(endpoints, "http://"+s.address(i, 0))
	}
	for i := range 3 {
		name := fmt.Sprint("s", i+1)
		err = errors.Join(err, s.start(name, binary("etcd"), "--name", name, "--data-dir", name, "--log-level", "error",
			"--initial-cluster", strings.Join(cluster, ","),
			"--listen-client-urls", endpoints[i], "--advertise-client-urls", endpoints[i],
			"--listen-peer-urls", "http://"+s.address(i, 1), "--initial-advertise-peer-urls", "http://"+s.address(i, 1)))
	}
	if err == nil {
		err = e.connect(endpoints)
	}
	if err == nil {
		err = awaitReady(ctx, func(ctx context.Context) error { return e.Place(ctx, "0") })
	}
	if err != nil {
		e.Close()
		return nil, err
	}
	return e, nil
}

// connect gives e a new client.
func (e *etcd) connect(endpoints []string) (err error) {
	e.client, err = clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: 5 * time.Second, Logger: zap.NewNop()})
	e.session = sync.OnceValues(func() (*concurrency.Session, error) { return concurrency.NewSession(e.client) })
	return err
}

func (e *etcd) NewClient(context.Context) (client, io.Closer, error) {
	other := *e
	err := other.connect(e.client.Endpoints())
	return &other, other.client, err
}

func (e *etcd) Place(ctx context.Context, key string) error {
	key = "/cart/" + key
	absent := clientv3.Compare(clientv3.CreateRevision(key), "=", 0)
	_, err := e.client.Txn(ctx).If(absent).Then(clientv3.OpPut(key, "m1")).Else(clientv3.OpGet(key)).Commit()
	return err
}

// PlaceOneCommit is Place, because etcd never waits for an owner.
func (e *etcd) PlaceOneCommit(ctx context.Context, key string) error { return e.Place(ctx, key) }

// BatchSize returns etcd's default limit of operations in a transaction.
func (e *etcd) BatchSize() int { return 128 }

// PlaceAll creates all keys in one transaction, if none of them exists. Unlike berth it has no
// separate outcome for each key, which is cheaper.
func (e *etcd) PlaceAll(ctx context.Context, keys []string) error {
	absent, puts := make([]clientv3.Cmp, len(keys)), make([]clientv3.Op, len(keys))
	for i, key := range keys {
		key = "/cart/" + key
		absent[i], puts[i] = clientv3.Compare(clientv3.CreateRevision(key), "=", 0), clientv3.OpPut(key, "m1")
	}
	resp, err := e.client.Txn(ctx).If(absent...).Then(puts...).Commit()
	if err == nil && !resp.Succeeded {
		err = errors.New("a key of the batch exists")
	}
	return err
}

func (e *etcd) Leader(ctx context.Context) (string, error) {
	i, err := e.leaderIndex(ctx)
	return fmt.Sprint("s", i+1), err
}

func (e *etcd) leaderIndex(ctx context.Context) (int, error) {
	for i := range 3 {
		s, err := e.client.Status(ctx, "http://"+e.address(i, 0))
		if err != nil {
			return 0, err
		}
		if s.Leader == s.Header.MemberId {
			return i, nil
		}
	}
	return 0, errors.New("no server is the leader")
}

func (e *etcd) Lookup(ctx context.Context, key string) error {
	r, err := e.client.Get(ctx, "/cart/"+key)
	if err == nil && len(r.Kvs) != 1 {
		return fmt.Errorf("%s has no owner", key)
	}
	return err
}

// LookupByQuorum is Lookup, because a linearizable range always asks a majority.
func (e *etcd) LookupByQuorum(ctx context.Context, key string) error { return e.Lookup(ctx, key) }

// Retire deletes the key, as its owner would.
func (e *etcd) Retire(ctx context.Context, key string) error {
	_, err := e.client.Delete(ctx, "/cart/"+key)
	return err
}

// ClientOf returns a client that calls only one server.
func (e *etcd) ClientOf(server int) (keyFinder, io.Closer, error) {
	var other etcd
	err := other.connect([]string{"http://" + e.address(server, 0)})
	return &other, other.client, err
}

func (e *etcd) IsPlaced(ctx context.Context, key string) (bool, error) {
	r, err := e.client.Get(ctx, "/cart/"+key)
	return err == nil && len(r.Kvs) > 0, err
}

func (e *etcd) LogIndex(ctx context.Context) (uint64, error) {
	s, err := e.client.Status(ctx, e.client.Endpoints()[0])
	if err != nil {
		return 0, err
	}
	return s.RaftIndex, nil
}

func (e *etcd) Lock(ctx context.Context, caller int) error {
	session, err := e.session()
	if err != nil {
		return err
	}
	l := concurrency.NewMutex(session, fmt.Sprint("/lock/", caller))
	if err := l.Lock(ctx); err != nil {
		return err
	}
	return l.Unlock(ctx)
}

func (e *etcd) Close() {
	if e.client != nil {
		_ = e.client.Close()
	}
	e.processes.Close()
}

//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
)

// zooKeeper syncs before each read, because a server's state may be stale. It locks with the standard
// recipe.
type zooKeeper struct {
	*processes
	client *zk.Conn
}

// discardLogger discards the client's connection log.
type discardLogger struct{}

func (discardLogger) Printf(string, ...any) {}

func startZooKeeper(ctx context.Context, dir string, callers int) (system, error) {
	s, err := newProcesses(dir)
	if err != nil {
		return nil, err
	}
	z := &zooKeeper{processes: s}
	config := []string{"tickTime=2000", "initLimit=10", "syncLimit=5", "admin.enableServer=false", "maxClientCnxns=0"}
	var addresses []string
	for i := range 3 {
		addresses = append(addresses, s.address(i, 0))
		config = append(config, fmt.Sprintf("server.%d=127.0.0.1:%d:%d", i+1, s.port(i, 1), s.port(i, 2)))
	}
	for i := range 3 {
		name := fmt.Sprint("s", i+1)
		data, file := filepath.Join(dir, name), filepath.Join(dir, name+".cfg")
		own := append(config, "dataDir="+data, "clientPortAddress=127.0.0.1", fmt.Sprintf("clientPort=%d", s.port(i, 0)))
		err = errors.Join(err, os.Mkdir(data, 0o755), os.WriteFile(filepath.Join(data, "myid"), fmt.Append(nil, i+1), 0o644),
			os.WriteFile(file, []byte(strings.Join(own, "\n")), 0o644),
			s.start(name, "java", "-cp", "/usr/share/java/zookeeper.jar", "org.apache.zookeeper.server.quorum.QuorumPeerMain", file))
	}
	if err == nil {
		z.client, _, err = zk.Connect(addresses, 10*time.Second, zk.WithLogger(discardLogger{}))
	}
	if err == nil {
		err = awaitReady(ctx, func(ctx context.Context) error {
			for _, path := range []string{"/cart", "/lock"} {
				if err := z.create(path); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err != nil {
		z.Close()
		return nil, err
	}
	return z, nil
}

func (z *zooKeeper) create(path string) error {
	if _, err := z.client.Create(path, []byte("m1"), 0, zk.WorldACL(zk.PermAll)); !errors.Is(err, zk.ErrNodeExists) {
		return err
	}
	return nil
}

func (z *zooKeeper) Place(_ context.Context, key string) error { return z.create("/cart/" + key) }

func (z *zooKeeper) Lookup(_ context.Context, key string) error {
	if _, err := z.client.Sync("/cart/" + key); err != nil {
		return err
	}
	_, _, err := z.client.Get("/cart/" + key)
	return err
}

func (z *zooKeeper) Lock(_ context.Context, caller int) error {
	l := zk.NewLock(z.client, fmt.Sprint("/lock/", caller), zk.WorldACL(zk.PermAll))
	if err := l.Lock(); err != nil {
		return err
	}
	return l.Unlock()
}

func (z *zooKeeper) Close() {
	if z.client != nil {
		z.client.Close()
	}
	z.processes.Close()
}

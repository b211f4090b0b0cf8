//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

// redisGroup is a Redis primary with two replicas. It has no quorum: an acknowledged write can be
// lost with the primary, and a deposed primary can serve a lookup.
type redisGroup struct {
	*processes
	client *redis.Client
}

func startRedis(ctx context.Context, dir string, callers int) (system, error) {
	s, err := newProcesses(dir)
	if err != nil {
		return nil, err
	}
	r := &redisGroup{processes: s}
	for i := range 3 {
		name := fmt.Sprint("s", i+1)
		args := []string{
			"--port", strconv.Itoa(s.port(i, 0)), "--bind", "127.0.0.1",
			"--save", "", "--appendonly", "yes", "--appendfsync", "always", "--appenddirname", name,
		}
		if i > 0 {
			args = append(args, "--replicaof", "127.0.0.1", strconv.Itoa(s.port(0, 0)))
		}
		err = errors.Join(err, s.start(name, "redis-server", args...))
	}
	r.client = redis.NewClient(&redis.Options{Addr: s.address(0, 0), PoolSize: callers})
	if err == nil {
		err = awaitReady(ctx, func(ctx context.Context) error { return r.Place(ctx, "0") })
	}
	if err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// set sets a key unless it exists, and waits for one replica.
func (r *redisGroup) set(ctx context.Context, key, value string, ttl time.Duration) error {
	var replicas *redis.Cmd
	if _, err := r.client.Pipelined(ctx, func(p redis.Pipeliner) error {
		p.SetNX(ctx, key, value, ttl)
		replicas = p.Do(ctx, "wait", 1, 1000)
		return nil
	}); err != nil {
		return err
	}
	if n, err := replicas.Int(); err != nil || n < 1 {
		return errors.Join(errors.New("no replica acknowledged the write"), err)
	}
	return nil
}

func (r *redisGroup) Place(ctx context.Context, key string) error {
	return r.set(ctx, "cart:"+key, "m1", 0)
}

func (r *redisGroup) Lookup(ctx context.Context, key string) error {
	return r.client.Get(ctx, "cart:"+key).Err()
}

var unlock = redis.NewScript(`if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) end return 0`)

func (r *redisGroup) Lock(ctx context.Context, caller int) error {
	name := fmt.Sprint("lock:", caller)
	if err := r.set(ctx, name, "peers", 30*time.Second); err != nil {
		return err
	}
	return unlock.Run(ctx, r.client, []string{name}, "peers").Err()
}

func (r *redisGroup) Close() {
	_ = r.client.Close()
	r.processes.Close()
}

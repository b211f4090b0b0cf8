//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/berth/berth/internal/ctxtime"
)

// crashCause is one way in which a process dies.
type crashCause struct {
	name   string
	signal syscall.Signal
	heap   bool
}

var crashCauses = []crashCause{
	{"`kill -9`", syscall.SIGKILL, false},
	{"A panic", signalPanic, false},
	{"An OOM kill", signalLeak, false},
	{"`kill -9` with a heap of 4 GiB", syscall.SIGKILL, true},
}

// measureCrashes prints the median time from a crash to the next response. It runs one crash at a
// time, because these times are mostly CPU time.
func measureCrashes(ctx context.Context, rounds int) error {
	var rows []tableRow
	for _, c := range crashCauses {
		rows = append(rows, newTableRow(c.name))
	}
	for column, s := range setups {
		err := s.withCluster(ctx, func(b *berth) error {
			for i, c := range crashCauses {
				if c.heap && s.lease == longLease {
					continue // filling the heaps would take too long
				}
				switch took, err := s.medianCrash(ctx, b, c, rounds); {
				case errors.Is(err, errNoCgroup):
					fmt.Fprintln(os.Stderr, "peers: skipping OOM kills:", err)
				case err != nil:
					return fmt.Errorf("%s (%v): %w", c.name, s, err)
				default:
					rows[i].cells[column] = formatWait(took)
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	printSetupTable(fmt.Sprint("Until the next response, median of ", rounds), rows)
	return nil
}

func (s setup) medianCrash(ctx context.Context, b *berth, c crashCause, rounds int) (time.Duration, error) {
	times := make([]time.Duration, rounds)
	for i := range times {
		err := s.withApp(ctx, b, func(a *app) (err error) {
			times[i], err = a.timeCrash(ctx, c)
			return err
		})
		if err != nil {
			return 0, err
		}
	}
	slices.Sort(times)
	return times[rounds/2], nil
}

// timeCrash crashes a Go member or an agent's service, and returns how long its key was unserved.
func (a *app) timeCrash(ctx context.Context, c crashCause) (time.Duration, error) {
	key := strconv.Itoa(victim)
	if c.heap {
		key += "?heap"
	}
	pid, err := a.post(ctx, 0, key)
	if err != nil {
		return 0, err
	}
	if c.signal == signalLeak {
		cgroup, err := limitMemory(pid)
		if err != nil {
			return 0, fmt.Errorf("%w: %w", errNoCgroup, err)
		}
		defer os.Remove(cgroup)
	}
	begin := time.Now()
	if err := syscall.Kill(pid, c.signal); err != nil {
		return 0, err
	}
	err = a.awaitSuccessor(ctx, pid)
	return time.Since(begin), err
}

// cgroupMemory is small, because the time to fill it counts toward the crash.
const cgroupMemory = 16 << 20

var errNoCgroup = errors.New("cannot create a memory cgroup")

// limitMemory moves a process into a new cgroup, and returns its directory. That is below the cgroup
// of this process, whose limits therefore still apply.
func limitMemory(pid int) (dir string, err error) {
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", err
	}
	parent := regexp.MustCompile(`:memory:(.*)`).FindSubmatch(own)
	root, limit, swap := "/sys/fs/cgroup/memory", "memory.limit_in_bytes", "memory.swappiness"
	if parent == nil { // version 2
		parent = regexp.MustCompile(`0::(.*)`).FindSubmatch(own)
		root, limit, swap = "/sys/fs/cgroup", "memory.max", "memory.swap.max"
	}
	if parent == nil {
		return "", errors.ErrUnsupported
	}
	if dir, err = os.MkdirTemp(filepath.Join(root, string(parent[1])), "peers-"); err != nil {
		return "", err
	}
	write := func(file string, n int) error {
		return os.WriteFile(filepath.Join(dir, file), []byte(strconv.Itoa(n)), 0)
	}
	if err = errors.Join(write(limit, cgroupMemory), write(swap, 0)); err == nil {
		err = write("cgroup.procs", pid)
	}
	if err != nil {
		_ = os.Remove(dir)
	}
	return dir, err
}

const etcdOwnerKey = "/owner"

// runEtcdOwner holds a mutex under a lease of the given length, until ctx is done.
func runEtcdOwner(ctx context.Context, lease string, endpoints []string) error {
	ttl, err := time.ParseDuration(lease)
	if err != nil {
		return err
	}
	client, err := clientv3.NewFromURLs(endpoints)
	if err != nil {
		return err
	}
	defer client.Close()
	session, err := concurrency.NewSession(client, concurrency.WithTTL(int(ttl.Seconds())))
	if err != nil {
		return err
	}
	if err := concurrency.NewMutex(session, etcdOwnerKey).Lock(ctx); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

// measureEtcdCrash kills the holder of an etcd mutex, and returns how long a successor waits for it.
func measureEtcdCrash(ctx context.Context, lease time.Duration) (took time.Duration, err error) {
	err = inTempDir(func(dir string) error {
		s, err := startEtcd(ctx, dir, 1)
		if err != nil {
			return err
		}
		e := s.(*etcd)
		defer e.Close()
		args := append([]string{"-role", "etcd-owner", lease.String()}, e.client.Endpoints()...)
		if err := e.start("owner", "/proc/self/exe", args...); err != nil {
			return err
		}
		if err := awaitReady(ctx, e.checkOwner); err != nil {
			return err
		}
		session, err := e.session()
		if err != nil {
			return err
		}
		ctxtime.Wait(ctx, time.Second) // as berth's members do before an incident
		begin := time.Now()
		if err := e.kill("owner"); err != nil {
			return err
		}
		err = concurrency.NewMutex(session, etcdOwnerKey).Lock(ctx)
		took = time.Since(begin)
		return err
	})
	return took, err
}

// checkOwner returns nil if the mutex is held.
func (e *etcd) checkOwner(ctx context.Context) error {
	resp, err := e.client.Get(ctx, etcdOwnerKey, clientv3.WithPrefix())
	if err == nil && resp.Count == 0 {
		return errors.New("the mutex has no holder")
	}
	return err
}

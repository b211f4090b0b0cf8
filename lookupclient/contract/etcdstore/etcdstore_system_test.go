//go:build system && linux

package etcdstore_test

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/berth/berth/lookupclient/contract/etcdstore"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/placement/placementtest"
)

// startEtcd builds the etcd that test/peers pins, starts it, and returns its client URL.
func startEtcd(t *testing.T) string {
	dir := t.TempDir()
	program := filepath.Join(dir, "etcd")
	if out, err := exec.Command("go", "-C", "../../../test/peers", "build", "-o", program, "go.etcd.io/etcd/server/v3").CombinedOutput(); err != nil {
		t.Fatalf("build etcd: %v\n%s", err, out)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	url := "http://" + l.Addr().String()
	_ = l.Close()
	// The cases have time limits, which a disk that other tests keep busy could exceed.
	etcd := exec.Command(program, "--data-dir", filepath.Join(dir, "data"), "--log-level", "error", "--unsafe-no-fsync",
		"--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", "http://127.0.0.1:0")
	var log strings.Builder
	etcd.Stderr, etcd.SysProcAttr = &log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := etcd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_, _ = etcd.Process.Kill(), etcd.Wait()
		if t.Failed() {
			t.Logf("etcd:\n%s", log.String())
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := connect(t, url).Get(ctx, "ready"); err != nil {
		t.Fatalf("etcd did not start: %v", err)
	}
	return url
}

func connect(t testing.TB, url string) *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{url}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// hookedKV calls afterGet after each read.
type hookedKV struct {
	clientv3.KV
	afterGet func()
}

func (kv hookedKV) Get(ctx context.Context, key string, options ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	defer kv.afterGet()
	return kv.KV.Get(ctx, key, options...)
}

func mustStore(t *testing.T, s *etcdstore.Store, id placement.Identity, a placement.StoredActivation) {
	t.Helper()
	lock, err := s.TryAcquire(t.Context(), id)
	if err == nil {
		err = s.Store(t.Context(), lock, a)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestEtcd(t *testing.T) {
	url := startEtcd(t)
	factory := placementtest.Factory{Parallel: true, New: func(t testing.TB) placementtest.Place {
		prefix := rand.Text() + "/"
		return placementtest.Place{Open: func() placementtest.Instance {
			s := etcdstore.New(connect(t, url), prefix)
			return placementtest.Instance{Locker: s, Storage: s}
		}}
	}}
	id := placement.Identity{Kind: "cart", Key: "1"}

	t.Run("RemoveMemberSparesSuccessor", func(t *testing.T) {
		first, second := placement.StoredActivation{Member: "m1", Ref: "p"}, placement.StoredActivation{Member: "m2", Ref: "p"}
		s, client := etcdstore.New(connect(t, url), t.Name()), connect(t, url)
		mustStore(t, s, id, first)
		client.KV = hookedKV{client.KV, func() { // the identity moves after RemoveMember has listed it
			if err := s.Remove(t.Context(), id, first); err != nil {
				t.Error(err)
			}
			mustStore(t, s, id, second)
		}}
		if err := etcdstore.New(client, t.Name()).RemoveMember(t.Context(), first.Member); err != nil {
			t.Fatal(err)
		}
		if got, _, err := s.Load(t.Context(), id); err != nil || got != second {
			t.Errorf("Load = %+v, %v; want %+v", got, err, second)
		}
	})
	t.Run("ErrorWrapsCause", func(t *testing.T) {
		cause := errors.New("shutting down")
		ctx, cancel := context.WithTimeoutCause(t.Context(), 50*time.Millisecond, cause)
		defer cancel()
		client := connect(t, url)
		client.KV = stalledKV{client.KV}
		if _, _, err := etcdstore.New(client, t.Name()).Load(ctx, id); !errors.Is(err, cause) {
			t.Errorf("Load: %v; want %v", err, cause)
		}
	})
	t.Run("ForeignValueIsAnError", func(t *testing.T) {
		client := connect(t, url)
		if _, err := client.Put(t.Context(), t.Name()+"identities/cart/1", "m1/p"); err != nil {
			t.Fatal(err)
		}
		if a, ok, err := etcdstore.New(client, t.Name()).Load(t.Context(), id); err == nil {
			t.Errorf("Load = %+v, %t; want an error", a, ok)
		}
	})
	placementtest.Run(t, factory)
}

// stalledKV starts each read only when its context is done.
type stalledKV struct{ clientv3.KV }

func (kv stalledKV) Get(ctx context.Context, key string, options ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	<-ctx.Done()
	return kv.KV.Get(ctx, key, options...)
}

package servecmd

import (
	"context"
	"math"
	"net"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/raftnodetest"
)

func TestFollowCgroup(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	for variable, want := range map[string][]int64{
		"":    {9<<30 + 64, 18<<30 + 64, math.MaxInt64},
		"off": {math.MaxInt64, math.MaxInt64, math.MaxInt64},
	} {
		t.Setenv("GOMEMLIMIT", variable)
		synctest.Test(t, func(t *testing.T) {
			var cgroup atomic.Uint64
			go followCgroup(t.Context(), func() (uint64, error) {
				if limit := cgroup.Load(); limit != 0 {
					return limit, nil
				}
				return 0, memlimit.ErrNoLimit
			}, 64, hclog.NewNullLogger())
			for i, limit := range []uint64{10 << 30, 20 << 30, 0} {
				cgroup.Store(limit)
				synctest.Sleep(cgroupInterval)
				if got := debug.SetMemoryLimit(-1); got != want[i] {
					t.Errorf("GOMEMLIMIT=%s, cgroup %d: limit %d, want %d", variable, limit, got, want[i])
				}
			}
		})
	}
}

// lateDNS is a network on which the gRPC address resolves only from a given time.
type lateDNS struct {
	raftnode.Network
	from time.Time
}

func (n lateDNS) Listen(address string) (net.Listener, error) {
	if strings.HasSuffix(address, ":7420") && time.Now().Before(n.from) {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: &net.DNSError{Err: "no such host", Name: "s1", IsNotFound: true}}
	}
	return n.Network.Listen(address)
}

func TestOpenNode_WaitsForDNS(t *testing.T) {
	for _, c := range []struct {
		resolves, canceled time.Duration
		want               string
	}{
		{3 * time.Second, time.Hour, ""},
		{time.Hour, 3 * time.Second, "deadline exceeded"},
		{time.Hour, time.Hour, "no such host; the host did not resolve within 2m0s"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.canceled)
			defer cancel()
			node, err := openNode(ctx, raftnode.Config{
				Name: "s1", DataDir: t.TempDir(), RaftAddress: "s1:7421", GRPCAddress: "s1:7420", HTTPAddress: "s1:7422", Insecure: true,
				Expect: 1, Logger: hclog.NewNullLogger(),
				Seams: raftnode.Seams{Network: lateDNS{raftnodetest.NewNetwork().Host("s1"), time.Now().Add(c.resolves)}},
			})
			if err == nil {
				err = node.Close(ctx)
			}
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("%+v: got %v, want %q", c, err, c.want)
			}
		})
	}
}

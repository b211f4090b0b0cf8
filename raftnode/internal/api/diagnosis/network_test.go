package diagnosis

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/peers/peerv1"
)

func TestNetwork_Warnings(t *testing.T) {
	const ms = time.Millisecond
	for name, tt := range map[string]struct {
		timing            raftgroup.Timing
		first, rest, skew time.Duration // the first round trip, the others, and the server's clock
		old               bool          // the server sends no clock
		want              string
	}{
		"healthy":          {timing: raftgroup.LAN, skew: 900 * ms},
		"one slow ping":    {timing: raftgroup.LAN, first: 1500 * ms},
		"old server":       {timing: raftgroup.LAN, old: true},
		"distant":          {timing: raftgroup.LAN, first: 80 * ms, rest: 80 * ms, want: "SLOW_NETWORK"},
		"distant with wan": {timing: raftgroup.WAN, first: 80 * ms, rest: 80 * ms, want: "SHORT_LEASE"},
		"clock ahead":      {timing: raftgroup.LAN, skew: 2 * time.Second, want: "CLOCK_SKEW"},
		"clock behind":     {timing: raftgroup.LAN, skew: -2 * time.Second, want: "CLOCK_SKEW"},
	} {
		synctest.Test(t, func(t *testing.T) {
			delay := tt.first
			ping := func(context.Context, string) (*peerv1.ProgressResponse, error) {
				time.Sleep(delay)
				delay = tt.rest
				if tt.old {
					return &peerv1.ProgressResponse{}, nil
				}
				return &peerv1.ProgressResponse{WallClockUnixMs: time.Now().Add(tt.skew).UnixMilli()}, nil
			}
			status := &apiv1.StatusResponse{Leader: "s1", Servers: []*apiv1.ServerInfo{{Name: "s1", Reachable: true}, {Name: "s2", Reachable: true}}}
			Network{Timing: tt.timing, MemberTTL: 5 * time.Second, Ping: ping}.Assess(t.Context(), status)
			var codes []string
			for _, w := range status.Warnings {
				codes = append(codes, w.Code.String())
			}
			if got := strings.Join(codes, " "); got != tt.want {
				t.Errorf("%s: got warnings %q, want %q", name, got, tt.want)
			}
		})
	}
}

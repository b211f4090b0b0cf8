package runner

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/jepsen-lite/internal/workload"
	"github.com/berth/berth/lookupclient"
)

const (
	// floodsMax limits the floods of a run. Each leaves thousands of placements, which the exporter
	// and the watchers then read repeatedly. Further floods are skipped and reported.
	floodsMax = 4
	// floodRecovery is how soon after a flood new placements must succeed. It covers the members'
	// backlog of up to 2.5 s, the client's backoff and the activation itself.
	floodRecovery = 6 * time.Second
)

var _ nemesis.Overloader = (*cluster)(nil)

// Overload floods the cluster with placements for duration d, and checks the result as
// [workload.Flood.Run] describes. Three members absorb about 750 placements per second. While the
// leader sheds, the callers request up to 40,000.
func (k *cluster) Overload(ctx context.Context, d time.Duration) (what string, done bool, err error) {
	n := k.floods.Add(1)
	if n > floodsMax {
		return fmt.Sprintf("nothing: a run has at most %d floods", floodsMax), false, nil
	}
	dial := k.dial(nemesis.ClientsHost)
	flood := workload.Flood{
		Client: lookupclient.Config{
			TLS:  k.certs.own,
			Dial: func(ctx context.Context, address string) (net.Conn, error) { return dial(ctx, "tcp", address) },
		},
		Prefix: fmt.Sprint(n), Singles: 128, Batchers: 16, BatchSize: 128, Interval: 50 * time.Millisecond,
		Duration: d, Recovery: floodRecovery,
	}
	for _, s := range k.currentServers() {
		flood.Client.Servers = append(flood.Client.Servers, s.grpc)
	}
	err = flood.Run(ctx)
	k.config.Note("overload: %v", &flood)
	return flood.String(), true, err
}

package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/workload"
)

// addRollingUpdate adds a graceful restart of each member and then each server after time from, in
// one plan out of three. Some members are drained from before their restart until they are back. It
// leaves the rest of the plan unchanged.
func (p *Plan) addRollingUpdate(r *rand.Rand, from time.Duration) {
	if r.IntN(3) > 0 {
		return
	}
	at := between(r, from, max(from+time.Second, p.Length/2))
	for _, host := range slices.Concat(p.hosts("m", p.Members), p.hosts("s", p.Servers)) {
		restart := Fault{Kind: Restart, At: at, For: between(r, 50*time.Millisecond, 1500*time.Millisecond), Hosts: []string{host}}
		if host[0] == 'm' && r.IntN(2) == 0 {
			restart.At += between(r, 200*time.Millisecond, 3*time.Second)
			p.Faults = append(p.Faults, Fault{Kind: Drain, At: at, For: endOf([]Fault{restart}) - at, Hosts: []string{host}})
		}
		p.Faults, at = append(p.Faults, restart), restart.At+restart.For+between(r, 0, 2*time.Second)
		if at >= p.Length {
			return
		}
	}
}

// drain drains a member for the duration of f. The operator's host is never partitioned, so the
// calls can complete in time.
func (w *world) drain(f Fault) {
	client := w.client("operator")
	defer func() { _ = client.Close() }()
	begin := time.Now()
	for _, on := range []bool{true, false} {
		w.eventually(time.Now(), fmt.Sprintf("draining of %s is set to %t", f.Hosts[0], on), func(ctx context.Context) error {
			return workload.Drain(ctx, client.Conn(), f.Hosts[0], on)
		})
		time.Sleep(time.Until(begin.Add(f.For)))
	}
}

// leaveTimeout limits Member.Leave. If the member cannot reach the cluster, the expiry of its lease
// does the rest.
const leaveTimeout = 8 * time.Second

// restart restarts a member or server gracefully. It skips one that another fault has stopped.
func (w *world) restart(f Fault) {
	name := f.Hosts[0]
	if name[0] == 's' {
		w.restartServers(f, w.stopServer)
		return
	}
	m := w.detachMember(name)
	if m == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	_ = m.Leave(ctx) // anything left unreleased shows up in the progress checks
	cancel()
	m.Close()
	_ = m.client.Close()
	time.Sleep(f.For)
	w.revive(name)
}

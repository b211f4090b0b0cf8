//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

// leaseWindow is how long after a fault a lease from before it has either ended or been renewed.
const leaseWindow = defaultLease + time.Second

// expiryWindow is how long the servers take to expire a member that was killed.
const expiryWindow = defaultLease*5/4 + time.Second

// measureLeaderFailure measures the failure of the leader, and then that server's return.
func (r *fleetRound) measureLeaderFailure(ctx context.Context, name string, fail, revive func(server string) error) error {
	traffic, err := startTraffic(ctx, r.cluster, &r.keys)
	if err != nil {
		return err
	}
	defer traffic.stop()
	leader, err := r.leader(ctx)
	if err != nil {
		return err
	}
	begin := time.Now()
	if err := fail(leader); err != nil {
		return err
	}
	gap, err := traffic.untilNextPlacement(begin)
	if err != nil {
		return err
	}
	r.record(measure{name + ": until the next placement", "%.2f s"}, gap.Seconds())
	if err := r.recordFault(ctx, name, traffic, begin); err != nil {
		return err
	}

	begin = time.Now()
	if err := revive(leader); err != nil {
		return err
	}
	if err := r.awaitServer(ctx, leader); err != nil {
		return err
	}
	return r.recordFault(ctx, "return after "+name, traffic, begin)
}

// measureRollingRestart restarts each server with SIGTERM. It pauses between one server's being ready
// and the next one's stop. The leader goes first whenever it can, which causes the most failovers.
func (r *fleetRound) measureRollingRestart(ctx context.Context, name string, pause time.Duration) error {
	traffic, err := startTraffic(ctx, r.cluster, &r.keys)
	if err != nil {
		return err
	}
	defer traffic.stop()
	begin := time.Now()
	if err := r.restartInTurn(ctx, pause); err != nil {
		return errors.Join(err, r.recordOutcome(name, never))
	}
	return r.recordFault(ctx, name, traffic, begin)
}

func (r *fleetRound) restartInTurn(ctx context.Context, pause time.Duration) error {
	for left := slices.Clone(serverNames); len(left) > 0; {
		leader, err := r.leader(ctx)
		if err != nil {
			return err
		}
		i := max(0, slices.Index(left, leader))
		server := left[i]
		left = slices.Delete(left, i, i+1)
		if err := r.cluster.terminate(ctx, server); err != nil {
			return err
		}
		if err := r.restart(server); err != nil {
			return err
		}
		if err := r.awaitServer(ctx, server); err != nil {
			return err
		}
		if len(left) > 0 {
			ctxtime.Wait(ctx, pause)
		}
	}
	return nil
}

// measurePowerCut kills all servers for 2 s.
func (r *fleetRound) measurePowerCut(ctx context.Context) error {
	for _, server := range serverNames {
		if err := r.cluster.kill(server); err != nil {
			return err
		}
	}
	ctxtime.Wait(ctx, 2*time.Second)
	for _, server := range serverNames {
		if err := r.restart(server); err != nil {
			return err
		}
	}
	return r.recordRecovery(ctx, "power cut")
}

// measurePartition partitions the members from the servers for 10 s, which outlasts their connections.
func (r *fleetRound) measurePartition(ctx context.Context) error {
	if err := r.command("cut"); err != nil {
		return err
	}
	ctxtime.Wait(ctx, 10*time.Second)
	if err := r.command("heal"); err != nil {
		return err
	}
	return r.recordRecovery(ctx, "partition")
}

// measureColdStart replaces the fleet with one whose members all start at the same moment.
func (r *fleetRound) measureColdStart(ctx context.Context) error {
	r.fleet.Close()
	ctxtime.Wait(ctx, expiryWindow)
	next, err := r.startMembers(ctx)
	if err != nil {
		return err
	}
	r.fleet, r.lost = next, 0
	if err := r.command("rush"); err != nil {
		return err
	}
	return r.recordRecovery(ctx, "cold start")
}

// measureCrowd measures what the fleet and the callers notice while as many new members start at the same moment.
func (r *fleetRound) measureCrowd(ctx context.Context) error {
	defer ctxtime.Wait(ctx, expiryWindow) // for the crowd
	crowd, err := r.startMembers(ctx)
	if err != nil {
		return err
	}
	defer crowd.Close()
	traffic, err := startTraffic(ctx, r.cluster, &r.keys)
	if err != nil {
		return err
	}
	defer traffic.stop()
	before, err := r.cluster.leaderRead(ctx)
	if err != nil {
		return err
	}
	begin := time.Now()
	if _, err := crowd.execute("rush"); err != nil {
		return err
	}
	took, err := crowd.awaitRecovery(ctx, r.limit)
	if err != nil {
		return errors.Join(err, r.recordOutcome("crowd", never))
	}
	after, err := r.cluster.leaderRead(ctx)
	if err != nil {
		return err
	}
	r.record(measure{"crowd: elections", "%.0f"}, float64(after.GetTerm()-before.GetTerm()))
	return errors.Join(r.recordOutcome("crowd", took.Seconds()), r.recordLongestWait("crowd", traffic, begin))
}

// recordFault records what members and callers have noticed of a fault that began at begin, and has just ended.
func (r *fleetRound) recordFault(ctx context.Context, name string, t *traffic, begin time.Time) error {
	if err := r.recordRecovery(ctx, name); err != nil {
		return err
	}
	return r.recordLongestWait(name, t, begin)
}

func (r *fleetRound) recordLongestWait(name string, t *traffic, begin time.Time) error {
	if _, err := t.untilNextPlacement(time.Now()); err != nil {
		return err
	}
	r.record(measure{name + ": longest wait for a placement", "%.2f s"}, t.longestWait(begin).Seconds())
	return nil
}

// recordRecovery waits until the fleet has recovered from a fault that has just ended, so that the next
// fault is not blamed for this one.
func (r *fleetRound) recordRecovery(ctx context.Context, name string) error {
	took, err := r.fleet.awaitRecovery(ctx, r.limit)
	if err != nil {
		return errors.Join(err, r.recordOutcome(name, never))
	}
	ctxtime.Wait(ctx, r.settle-leaseWindow) // awaitRecovery has waited for the rest
	return r.recordOutcome(name, took.Seconds())
}

// never is the time of a recovery that has exceeded the limit.
var never = math.Inf(1)

func (r *fleetRound) recordOutcome(name string, seconds float64) error {
	r.record(measure{name + ": until all members have a lease", "%.1f s"}, seconds)
	return r.recordLostLeases(name)
}

func (r *fleetRound) restart(server string) error {
	return r.cluster.startServer(slices.Index(serverNames, server))
}

// awaitServer waits until a server passes its readiness check, as an orchestrator does.
func (r *fleetRound) awaitServer(ctx context.Context, server string) error {
	scheme, transport := "http", &http.Transport{DisableKeepAlives: true}
	if *withTLS {
		ca, err := os.ReadFile(r.cluster.tls.CA)
		if err != nil {
			return err
		}
		scheme, transport.TLSClientConfig = "https", &tls.Config{RootCAs: x509.NewCertPool()}
		transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(ca)
	}
	url := scheme + "://" + r.cluster.address(slices.Index(serverNames, server), 2) + "/readyz"
	ctx, cancel := context.WithTimeout(ctx, r.limit)
	defer cancel()
	return awaitReady(ctx, func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			return err
		}
		resp, err := transport.RoundTrip(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s", url, resp.Status)
		}
		return nil
	})
}

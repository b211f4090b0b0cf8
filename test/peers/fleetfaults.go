//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

// leaseWindow is how long after a fault a lease from before it has either ended or been renewed.
const leaseWindow = defaultLease + time.Second

// measureLeaderFailure measures the failure of the leader, and then that server's return.
func (r *fleetRound) measureLeaderFailure(ctx context.Context, name string, fail, revive func(server string) error) error {
	traffic, err := r.startTraffic(ctx)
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
	ctxtime.Wait(ctx, time.Until(begin.Add(leaseWindow)))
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
	ctxtime.Wait(ctx, max(r.settle, leaseWindow))
	return r.recordFault(ctx, "return after "+name, traffic, begin)
}

// measureRollingRestart restarts each server with SIGTERM. It pauses between one server's being ready
// and the next one's stop. The leader goes first whenever it can, which causes the most failovers.
func (r *fleetRound) measureRollingRestart(ctx context.Context, name string, pause time.Duration) error {
	traffic, err := r.startTraffic(ctx)
	if err != nil {
		return err
	}
	defer traffic.stop()
	begin := time.Now()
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
	ctxtime.Wait(ctx, max(r.settle, leaseWindow))
	return r.recordFault(ctx, name, traffic, begin)
}

// startTraffic prepares for a fault. As before a Go benchmark, the garbage of earlier parts is collected.
func (r *fleetRound) startTraffic(ctx context.Context) (*traffic, error) {
	if err := r.command("collect"); err != nil {
		return nil, err
	}
	return startTraffic(ctx, r.cluster, &r.keys)
}

// recordFault records what callers and members have noticed since begin. It first waits for the
// members that lost their leases to rejoin, so that the next fault is not blamed for those.
func (r *fleetRound) recordFault(ctx context.Context, name string, t *traffic, begin time.Time) error {
	if _, err := t.untilNextPlacement(time.Now()); err != nil {
		return err
	}
	r.record(measure{name + ": longest wait for a placement", "%.2f s"}, t.longestWait(begin).Seconds())
	if err := r.fleet.awaitJoined(ctx); err != nil {
		return err
	}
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

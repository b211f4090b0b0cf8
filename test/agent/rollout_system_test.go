//go:build system && linux

package agent

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/placement"
)

// Six agents are replaced one by one under load. Each key restarts about once, and no agent gets much
// more than its share. Package fleet has more events, in virtual time.
func TestAgent_BalancedRollout(t *testing.T) {
	longtest.Skip(t)
	const fleet, keys = 6, 360
	flags := []string{docRoute, "--shutdown-delay=1s"} // the gateway may still forward to a stopping agent
	l := newAgentLab(t)
	l.StartServers(3)
	agents := l.StartAgents(fleet, docService, flags...)
	l.Run("kind", "set", "doc", "--strategy", "balanced")
	gateway := l.NewAgent("gateway", nil, docRoute)
	gateway.Start()
	gateway.AwaitReady()
	defer l.requestRandomDocs(gateway.Listen, keys)()

	epochs := map[placement.Epoch]bool{}
	most := l.mostDocsOnOneAgent(keys, epochs)
	for _, old := range agents {
		next := l.NewAgent("next-"+old.Name, docService, flags...)
		next.Start()
		next.AwaitReady()
		old.Signal(syscall.SIGTERM)
		l.Must(wantEqual("exit status", old.Status(), 0))
		most = max(most, l.mostDocsOnOneAgent(keys, epochs))
	}
	restarts, shares := float64(len(epochs))/keys-1, float64(most)*fleet/keys
	t.Logf("%.2f restarts of a key, at most %.2f shares on one agent", restarts, shares)
	if restarts > 1.05 || shares > 1.1 {
		t.Error("want at most 1.05 restarts and 1.1 shares")
	}
}

func requestDoc(address string, key int) error {
	return labRequest("GET", address, fmt.Sprintf("/docs/%d/ok", key)).want(http.StatusOK)
}

// requestRandomDocs sends up to 800 requests a second until stop is called. None may fail.
func (l *agentLab) requestRandomDocs(address string, keys int) (stop func()) {
	ctx, cancel := context.WithCancel(l.T.Context())
	var callers sync.WaitGroup
	for range 32 {
		callers.Go(func() {
			for ctxtime.Wait(ctx, 40*time.Millisecond) {
				if err := requestDoc(address, rand.N(keys)); err != nil {
					l.T.Error(err)
					return
				}
			}
		})
	}
	return func() {
		cancel()
		callers.Wait()
	}
}

// mostDocsOnOneAgent places the keys that a second of requests has missed, and adds all epochs to epochs.
func (l *agentLab) mostDocsOnOneAgent(keys int, epochs map[placement.Epoch]bool) int {
	time.Sleep(time.Second)
	ids := make([]placement.Identity, keys)
	for key := range ids {
		ids[key] = docID(fmt.Sprint(key))
	}
	results, err := l.Client.PlaceAll(l.T.Context(), ids)
	l.Must(err)
	owned := map[placement.MemberID]int{}
	for _, r := range results {
		l.Must(r.Err)
		epochs[r.Placement.Epoch] = true
		owned[r.Placement.Member]++
	}
	return slices.Max(slices.Collect(maps.Values(owned)))
}

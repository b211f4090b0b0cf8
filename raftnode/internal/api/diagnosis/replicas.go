package diagnosis

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/peers/peerv1"
	"github.com/berth/berth/snapshot"
)

const (
	// ComparisonInterval is how often the leader compares the other replicas with its own.
	ComparisonInterval = 30 * time.Second
	comparisonTimeout  = time.Second
	comparisonAttempts = 5
)

// Replicas gives access to this server's state and to the digests of the others.
type Replicas struct {
	// AwaitIndex returns a state of this server that has at least the given log index.
	AwaitIndex func(ctx context.Context, index uint64) (*snapshot.View, error)
	// Progress returns a server's index and digest, if possible once it has reached the given index.
	Progress func(ctx context.Context, server string, index uint64) (*peerv1.ProgressResponse, error)
}

// compare reports whether a server's state differs from this one's. Only states with the same index
// are comparable, so it records this server's digests while it waits for the other's.
func (r Replicas) compare(ctx context.Context, server string, v *snapshot.View) (differs, known bool) {
	ctx, cancel := context.WithTimeout(ctx, comparisonTimeout)
	digests := map[uint64]snapshot.Digest{v.Index: v.Digest()}
	var recorder sync.WaitGroup
	recorder.Go(func() {
		for index := v.Index; ctx.Err() == nil; {
			next, err := r.AwaitIndex(ctx, index+1)
			if err != nil {
				return
			}
			index = next.Index
			digests[index] = next.Digest()
		}
	})
	other, err := r.Progress(ctx, server, v.Index)
	cancel()
	recorder.Wait()
	if err != nil {
		return false, false
	}
	own, known := digests[other.Index]
	return own.String() != other.Digest, known
}

// CompareReplicas records which of the servers have another state than this one. A server that cannot
// be compared keeps its previous result. Calls must not overlap.
func (m *Monitor) CompareReplicas(ctx context.Context, r Replicas, servers []string) {
	var diverged []string
	for _, server := range servers {
		differs := slices.Contains(m.divergedServers(), server)
		for range comparisonAttempts {
			if result, known := r.compare(ctx, server, m.config.View()); known {
				differs = result
				break
			}
		}
		if differs {
			diverged = append(diverged, server)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.diverged = diverged
}

func (m *Monitor) divergedServers() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.diverged
}

func (a assessment) checkReplicas(diverged []string) {
	for _, server := range diverged {
		a.warn(apiv1.Warning_REPLICAS_DIFFER, "%s has another state than the leader at the same log index", server).Server = server
	}
}

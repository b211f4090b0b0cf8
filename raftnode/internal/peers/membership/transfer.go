package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

// Transfer transfers leadership to the voter named to, and returns the name of the new leader. If
// to is empty, it tries all responsive voters, the most up-to-date first. Once a transfer has
// begun, the error is a [*raftgroup.UnknownError].
func (m *Manager) Transfer(ctx context.Context, g *raftgroup.Group, to string) (string, error) {
	t := g.Tenure()
	if t == nil {
		return "", raftgroup.ErrNotLeader
	}
	targets, err := m.responsiveVoters(ctx, g, to)
	if err != nil {
		return "", err
	}
	var unknown *raftgroup.UnknownError
	for _, name := range targets {
		err = g.Transfer(ctx, name, func(ctx context.Context) (uint64, error) { return m.publishedIndex(ctx, name) })
		if err == nil {
			return m.awaitNewLeader(ctx, g, t.Term)
		}
		errors.As(err, &unknown)
	}
	if unknown == nil {
		return "", err
	}
	// The target of an abandoned attempt may still be elected, even if later attempts failed
	// cleanly.
	select {
	case <-t.Context().Done():
		return m.awaitNewLeader(ctx, g, t.Term)
	case <-time.After(m.config.ElectionTimeout):
	case <-ctx.Done():
	}
	return "", unknown
}

// awaitNewLeader waits for the successor of this server, which was the leader in term. It returns
// [raftgroup.ErrNotLeader] if this server is elected again.
func (m *Manager) awaitNewLeader(ctx context.Context, g *raftgroup.Group, term uint64) (string, error) {
	for {
		if name, _ := g.Leader(); name != "" && name != m.config.Name {
			return name, nil
		}
		if t := g.Tenure(); t != nil && t.Term > term {
			return "", fmt.Errorf("%w: stepped down in term %d, but was elected again in term %d", raftgroup.ErrNotLeader, term, t.Term)
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return "", &raftgroup.UnknownError{Term: term, Err: fmt.Errorf("%w: no leader has been elected since the transfer", ctx.Err())}
		}
	}
}

// responsiveVoters returns the other voters that respond, sorted by descending log index. If only
// is not empty, it considers only that server. It returns an error instead of an empty list.
func (m *Manager) responsiveVoters(ctx context.Context, g *raftgroup.Group, only string) ([]string, error) {
	type voter struct {
		name  string
		index uint64
	}
	var (
		mu     sync.Mutex
		voters []voter
		tasks  sync.WaitGroup
	)
	queried := 0
	for _, s := range g.Servers() {
		excluded := only != "" && s.Name != only
		if !s.Voter || s.Name == m.config.Name || excluded {
			continue
		}
		queried++
		// Query concurrently, so that unreachable servers do not use up the caller's deadline.
		tasks.Go(func() {
			index, err := m.publishedIndex(ctx, s.Name)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				voters = append(voters, voter{s.Name, index})
			}
		})
	}
	tasks.Wait()
	if len(voters) == 0 {
		switch {
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case only != "":
			return nil, fmt.Errorf("target %q must be another voter that responds", only)
		case queried == 0:
			return nil, errors.New("there is no other voter")
		}
		return nil, errors.New("no other voter responds")
	}
	slices.SortFunc(voters, func(a, b voter) int { return cmp.Or(cmp.Compare(b.index, a.index), cmp.Compare(a.name, b.name)) })
	var names []string
	for _, v := range voters {
		names = append(names, v.name)
	}
	return names, nil
}

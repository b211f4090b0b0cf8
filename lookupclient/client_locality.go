package lookupclient

import (
	"context"
	"slices"
	"sync"

	"github.com/berth/berth/placement"
)

// locality knows where a client is, for the prefer-local strategy. It is safe for concurrent use.
type locality struct {
	configured placement.Near // Config.Near

	mu      sync.RWMutex
	members []*Member // those that joined through the client, oldest first
}

// add records a member that has joined, and discards those that have stopped.
func (l *locality) add(m *Member) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.members = append(slices.DeleteFunc(l.members, func(m *Member) bool { return m.ctx.Err() != nil }), m)
}

// preferredKey is the context key for the name of the member that Client.ReachFrom prefers.
type preferredKey struct{}

// near returns the hint with which a call of Resolve or Reach places an identity of kind.
func (l *locality) near(ctx context.Context, kind string) placement.Near {
	near := l.configured
	if name, ok := ctx.Value(preferredKey{}).(placement.MemberID); ok {
		near.Member = name
	} else if near.Member == "" {
		near.Member = l.hostOf(kind)
	}
	return near
}

// hostOf returns the name of the oldest running member that hosts kind, or the empty name.
func (l *locality) hostOf(kind string) placement.MemberID {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, m := range l.members {
		if m.hosts(kind) {
			return m.config.Name
		}
	}
	return ""
}

// hosts reports whether m is running and hosts kind.
func (m *Member) hosts(kind string) bool {
	return m.table != nil && m.table.kinds[kind] != nil && m.ctx.Err() == nil
}

// prefer returns a context in which near names m, if m hosts kind. That is usually ctx itself.
func (l *locality) prefer(ctx context.Context, m *Member, kind string) context.Context {
	if m == nil || !m.hosts(kind) || l.near(ctx, kind).Member == m.config.Name {
		return ctx
	}
	return context.WithValue(ctx, preferredKey{}, m.config.Name)
}

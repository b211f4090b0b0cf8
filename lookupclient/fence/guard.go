package fence

import (
	"errors"
	"fmt"
	"sync"

	"github.com/berth/berth/placement"
)

// StaleError reports that the resource has seen a larger token. The write was not executed.
type StaleError struct {
	// Resource is the name of the resource. It is empty for a [Guard].
	Resource string
	// Token is the rejected token. Newest is the largest token that the resource has seen, or zero
	// if the resource does not report it.
	Token, Newest placement.Epoch
}

// Error returns a message with the resource and the tokens.
func (e *StaleError) Error() string {
	s := fmt.Sprintf("token %d is stale", e.Token)
	if e.Resource != "" {
		s = fmt.Sprintf("%.80q: %s", e.Resource, s)
	}
	if e.Newest != 0 {
		s += fmt.Sprintf(": the newest token is %d", e.Newest)
	}
	return s
}

var (
	// ErrNoToken means that the token is zero, which is never valid. The write was not executed.
	ErrNoToken = errors.New("invalid token 0: must be positive")
	// ErrFull means that a [Guards] has reached its limit of resources. The write was not executed.
	ErrFull = errors.New("too many resources")
)

// Guard tracks the largest token that one resource has seen. The zero value is ready to use. A
// Guard is safe for concurrent use and must not be copied. Its state is in memory only, so a
// resource that outlives the process must store the token itself.
type Guard struct {
	mu     sync.Mutex
	newest placement.Epoch
}

// Check validates and records a token. It returns a [*StaleError] if a larger token was seen, and
// [ErrNoToken] if token is zero. A write that follows Check can race with a write under a larger
// token; use [Guard.Do] to prevent that.
func (g *Guard) Check(token placement.Epoch) error {
	return g.Do(token, func() error { return nil })
}

// Do checks a token like [Guard.Check] and, if it is valid, runs effect before any other token is
// checked. It returns the error of the check or of effect. The token is recorded even if effect
// fails. effect must not use the Guard.
func (g *Guard) Do(token placement.Epoch, effect func() error) error {
	if token == 0 {
		return ErrNoToken
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if token < g.newest {
		return &StaleError{Token: token, Newest: g.newest}
	}
	g.newest = token
	return effect()
}

// Newest returns the largest token seen, or zero if there was none.
func (g *Guard) Newest() placement.Epoch {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.newest
}

// Guards is a set of [Guard] values, keyed by resource name. It is safe for concurrent use.
type Guards struct {
	limit int

	mu     sync.Mutex
	guards map[string]*Guard
}

// NewGuards returns a set for at most limit resources, and at least one. Further resources are
// rejected, because evicting a resource would make it accept any token.
func NewGuards(limit int) *Guards { return &Guards{limit: max(1, limit), guards: map[string]*Guard{}} }

// Check calls [Guard.Check] for a resource. It can also return [ErrFull].
func (g *Guards) Check(resource string, token placement.Epoch) error {
	return g.Do(resource, token, func() error { return nil })
}

// Do calls [Guard.Do] for a resource. It can also return [ErrFull]. Effects on different resources
// run concurrently.
func (g *Guards) Do(resource string, token placement.Epoch, effect func() error) error {
	if token == 0 {
		return ErrNoToken
	}
	x, err := g.guardFor(resource)
	if err == nil {
		err = x.Do(token, effect)
	}
	if stale, ok := err.(*StaleError); ok && stale.Resource == "" {
		stale.Resource = resource
	}
	return err
}

func (g *Guards) guardFor(resource string) (*Guard, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	x := g.guards[resource]
	if x == nil {
		if len(g.guards) >= g.limit {
			return nil, ErrFull
		}
		x = &Guard{}
		g.guards[resource] = x
	}
	return x, nil
}

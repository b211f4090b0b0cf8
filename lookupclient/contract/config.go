package contract

import (
	"errors"
	"fmt"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// Config configures a [Storage]. A zero field selects its default.
type Config struct {
	// Space is a namespace that separates this storage from others in the same cluster. It must be
	// a valid kind name. The default is "default".
	Space string
	// Stale is how long an unused lock lasts, and how long an activation outlives its process. The
	// cluster extends it by a quarter for clock drift and restarts it when the leader changes. It
	// is the TTL of each activation's session, which is renewed four times per TTL. It must be
	// between 1 s and [StaleMax]. The default is 5 s.
	Stale time.Duration
	// OnLost, if not nil, is called when an activation that this Storage stored is or may be lost,
	// unless this Storage removed it. The activation must stop, because another one may now be
	// stored. OnLost runs on the activation's renewal goroutine, which Close waits for.
	OnLost func(placement.Identity, placement.StoredActivation)
	// Now replaces the clock in tests. It returns the time since an arbitrary origin. The default
	// is [lookupclient.BootClock].
	Now func() time.Duration
}

const (
	staleDefault = 5 * time.Second
	// StaleMax is the maximum Config.Stale. Extended by the clock-drift margin of a quarter, it
	// equals [placement.SpawnLockStaleMax].
	StaleMax = placement.SpawnLockStaleMax * 4 / 5
	// StoredMax is the maximum number of activations per Storage. Each is renewed separately, so
	// this many need about 3,000 calls per second with the default Config.Stale.
	StoredMax = 4096
)

func (c Config) withDefaults() Config {
	if c.Space == "" {
		c.Space = "default"
	}
	if c.Stale == 0 {
		c.Stale = staleDefault
	}
	if c.Now == nil {
		c.Now = lookupclient.BootClock
	}
	return c
}

// Validate returns all errors in the configuration, joined.
func (c Config) Validate() error {
	c = c.withDefaults()
	var errs []error
	if err := placement.ValidateKind(c.Space); err != nil {
		errs = append(errs, fmt.Errorf("config: Space: %w", err))
	}
	if c.Stale < placement.SessionTTLMin || c.Stale > StaleMax {
		errs = append(errs, fmt.Errorf("config: invalid Stale %v: must be between %v and %v", c.Stale, placement.SessionTTLMin, StaleMax))
	}
	return errors.Join(errs...)
}

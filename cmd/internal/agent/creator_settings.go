package agent

import (
	"context"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient"
)

const (
	// settingsMaxAge is how long an agent uses a kind's settings before it reads them again.
	settingsMaxAge  = time.Second
	settingsTimeout = 10 * time.Second
)

// settingsCache holds the settings of some kinds, and keeps them up to date while they are used.
type settingsCache struct {
	client *lookupclient.Client

	mu    sync.Mutex
	kinds map[string]*cachedSettings
}

type cachedSettings struct {
	settings  lookupclient.KindInfo
	readAt    time.Time // when the last read ended, even if it failed
	isReading bool
}

func newSettingsCache(client *lookupclient.Client) *settingsCache {
	return &settingsCache{client: client, kinds: map[string]*cachedSettings{}}
}

// Get is like Load, but reads the settings of a kind that the cache lacks.
func (c *settingsCache) Get(ctx context.Context, kind string) (lookupclient.KindInfo, error) {
	if settings, ok := c.Load(kind); ok {
		return settings, nil
	}
	settings, _, err := c.client.Kind(ctx, kind)
	if err != nil {
		return settings, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.kinds[kind] = &cachedSettings{settings: settings, readAt: time.Now()}
	return settings, nil
}

// Load returns the last known settings of a kind that Get has read. It refreshes them in the background, because
// many requests create no key after all, and must not wait for the cluster.
func (c *settingsCache) Load(kind string) (settings lookupclient.KindInfo, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	cached := c.kinds[kind]
	if cached == nil {
		return settings, false
	}
	if !cached.isReading && time.Since(cached.readAt) >= settingsMaxAge {
		cached.isReading = true
		go c.refresh(kind, cached)
	}
	return cached.settings, true
}

func (c *settingsCache) refresh(kind string, cached *cachedSettings) {
	ctx, cancel := context.WithTimeout(context.Background(), settingsTimeout)
	defer cancel()
	settings, found, _ := c.client.Kind(ctx, kind) // a placement reports an outage

	c.mu.Lock()
	defer c.mu.Unlock()
	cached.isReading, cached.readAt = false, time.Now()
	if found {
		cached.settings = settings
	}
}

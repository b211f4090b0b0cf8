package agent

import (
	"context"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient"
)

const (
	// settingsMaxAge is how long an agent uses a kind's settings before it reads them again.
	settingsMaxAge = time.Second
	// settingsWait is how long after the start of that read requests wait for it. Then they use the
	// previous settings: many create no key after all, and an outage must not hold those up.
	settingsWait    = 250 * time.Millisecond
	settingsTimeout = 10 * time.Second
)

// settingsCache holds the settings of some kinds, and keeps them up to date while they are used.
type settingsCache struct {
	client *lookupclient.Client

	mu    sync.Mutex
	kinds map[string]*cachedSettings
}

type cachedSettings struct {
	settings lookupclient.KindInfo
	readAt   time.Time       // when the last read began, even if it failed
	reading  context.Context // nil unless a read is in flight; done when requests stop waiting for it
}

func newSettingsCache(client *lookupclient.Client) *settingsCache {
	return &settingsCache{client: client, kinds: map[string]*cachedSettings{}}
}

// Store adds a kind, whose settings the caller has just read.
func (c *settingsCache) Store(kind string, settings lookupclient.KindInfo) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.kinds[kind] = &cachedSettings{settings: settings, readAt: time.Now()}
}

// Delete removes a kind.
func (c *settingsCache) Delete(kind string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.kinds, kind)
}

// Clear removes all kinds.
func (c *settingsCache) Clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.kinds)
}

// Load returns the settings of a stored kind. It blocks for at most settingsWait.
func (c *settingsCache) Load(kind string) (settings lookupclient.KindInfo, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	cached := c.kinds[kind]
	if cached == nil {
		return settings, false
	}
	if cached.reading == nil && time.Since(cached.readAt) >= settingsMaxAge {
		c.startRead(kind, cached)
	}
	if reading := cached.reading; reading != nil {
		c.mu.Unlock()
		<-reading.Done()
		c.mu.Lock()
	}
	return cached.settings, true
}

// startRead updates cached in the background. The caller holds mu.
func (c *settingsCache) startRead(kind string, cached *cachedSettings) {
	reading, endWait := context.WithTimeout(context.Background(), settingsWait)
	cached.reading, cached.readAt = reading, time.Now()
	go func() {
		defer endWait()
		ctx, cancel := context.WithTimeout(context.Background(), settingsTimeout)
		defer cancel()
		settings, found, _ := c.client.Kind(ctx, kind) // a placement reports an outage

		c.mu.Lock()
		defer c.mu.Unlock()
		cached.reading = nil
		if found {
			cached.settings = settings
		}
	}()
}

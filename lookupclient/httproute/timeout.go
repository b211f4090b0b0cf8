package httproute

import (
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/route"
)

// This file ends a request that has run past Kind.HandlerTimeout because of its client.

var _ route.Transfer = (*exchange)(nil)

// DependsOnClient implements [route.Transfer].
func (x *exchange) DependsOnClient(limit time.Duration) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	isStream := x.hijacked || x.flushed.Load()
	isWaiting := x.reading > 0 || x.writing > 0
	// The timeout may fall between two reads of a slow upload, or just after the last.
	hasWaited := x.clientTime >= limit/10
	return isStream || isWaiting || hasWaited
}

// MayContinue implements [route.Transfer].
func (x *exchange) MayContinue() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.streamDone == nil && !x.hijacked
}

// Cut implements [route.Transfer]. A handler that has not begun its response can still send one.
func (x *exchange) Cut(period time.Duration) {
	x.mu.Lock()
	// A download in a turn gets no more time, because it would crash its activation if a request waited.
	isDownload := x.streamDone == nil && !x.events
	if takesTurn := x.response.pace != nil; isDownload && !takesTurn {
		x.writeTime = period / 2 // after a write has failed, the handler has the other half to return
	}
	upgraded := x.upgraded
	x.mu.Unlock()
	if upgraded != nil {
		upgraded.isCut.Store(true)
		_ = upgraded.Close()
	}
	x.interrupt(lookupclient.ErrHandlerTimeout)
}

// IsFlowing implements [route.Transfer].
func (x *exchange) IsFlowing(period time.Duration) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return time.Since(x.flowedAt) < period
}

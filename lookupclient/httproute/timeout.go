package httproute

import (
	"time"

	"github.com/berth/berth/lookupclient"
)

// This file lets the member end a request that is late because of its client.

// WaitsForClient implements [gate.Transfer].
func (x *exchange) WaitsForClient(limit time.Duration) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	isStream := x.hijacked || x.flushed.Load()
	isWaiting := x.reading > 0 || x.writing > 0
	// The timeout may fall between two reads of a slow upload, or just after the last.
	hasWaited := x.clientTime >= limit/10
	return isStream || isWaiting || hasWaited
}

// MayFinish implements [gate.Transfer].
func (x *exchange) MayFinish() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.streamDone == nil && !x.hijacked
}

// IsSteady implements [gate.Transfer]. Only a download can be.
func (x *exchange) IsSteady(period time.Duration) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return !x.isStream() && !x.hijacked && time.Since(x.flowedAt) < period
}

// Cut implements [gate.Transfer]. A handler that has not begun its response can still send one.
func (x *exchange) Cut() {
	x.mu.Lock()
	upgraded := x.upgraded
	x.isCut = true
	x.mu.Unlock()
	if upgraded != nil {
		upgraded.isCut.Store(true)
		_ = upgraded.Close()
	}
	x.interrupt(lookupclient.ErrHandlerTimeout)
}

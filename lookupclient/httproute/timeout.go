package httproute

import (
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/route"
)

// This file ends a request that has run past Kind.HandlerTimeout because of its client.

var (
	_ route.Transfer = (*exchange)(nil)
	_ route.Download = (*exchange)(nil)
)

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
func (x *exchange) Cut(sparesDownload bool) {
	x.mu.Lock()
	upgraded := x.upgraded
	x.mu.Unlock()
	if upgraded != nil {
		upgraded.isCut.Store(true)
		_ = upgraded.Close()
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.isSpared = sparesDownload && x.interruption == nil && !x.isStream() && !x.detached
	x.interruptLocked(lookupclient.ErrHandlerTimeout)
}

// ForceCut implements [route.Download].
func (x *exchange) ForceCut() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.limitSparedWrite() || x.limitHiddenWrite() || x.closeStalledConn() || x.refuseSlowWrites()
}

// limitSparedWrite ends the exemption of a download, and reports whether that ends it. The caller holds mu.
func (x *exchange) limitSparedWrite() bool {
	if !x.isSpared {
		return false
	}
	x.isSpared = false
	x.limitWrite()
	// Over HTTP/2, the deadline also ends a download that pauses between two writes.
	return !x.isHidden && (x.writing > 0 || x.in.ProtoMajor == 2)
}

// refuseSlowWrites makes the next write to a slow client fail, and reports whether that is new. Such a download
// is late because of its client, even if it is just between two writes. The caller holds mu.
func (x *exchange) refuseSlowWrites() bool {
	isUnreachable := x.isHidden && !route.HasServerWriter(x.in.Context())
	if !x.isSlow || x.refusesWrites || isUnreachable {
		return false
	}
	x.refusesWrites = true
	return true
}

// limitHiddenWrite limits a blocked write behind middleware, and reports whether there is one. The caller holds mu.
func (x *exchange) limitHiddenWrite() bool {
	isBlocked := x.writing > 0 && x.isHidden
	if !isBlocked || x.isForced || !route.HasServerWriter(x.in.Context()) {
		return false
	}
	x.isForced = true
	x.limitWrite()
	return true
}

// IsFlowing implements [route.Download].
func (x *exchange) IsFlowing(period time.Duration) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return time.Since(x.flowedAt) < period
}

// IsInLongWrite implements [route.Download].
func (x *exchange) IsInLongWrite(period time.Duration) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.writing > 0 && time.Since(x.writeBegan) >= period
}

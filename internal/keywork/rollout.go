package keywork

import (
	"context"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

// This file finds the end of a rollout. A new release may compute earlier deadlines from the same values, and the keys
// that get no request would keep their old alarms. So one member then compares all rows with the alarms.
//
// The member cannot tell whether the release has changed a deadline: the function's source would not show a changed
// constant or setting. Nor can it sweep earlier, because an owner of the old release would compute the old deadline.

const (
	// A member lists the others at rolloutPollInterval for each older one, up to rolloutPollMax. So the listings of a large
	// service stay few.
	rolloutPollInterval, rolloutPollMax = 30 * time.Second, 10 * time.Minute
	// rolloutQuietTime keeps a member of the old release from sweeping, when it is the oldest for a moment before its own
	// stop.
	rolloutQuietTime = time.Minute
)

// awaitRollout reports whether a kind's deadlines need a sweep, once this member has become the oldest of that kind.
// It returns false if the kind computes no deadlines, or once ctx is done.
func (h *Host) awaitRollout(ctx context.Context, kind string) bool {
	if computes := h.config.Kinds[kind].ComputesDeadlines; computes == nil || !computes() {
		return false
	}
	for {
		members, err := h.listMembers(ctx, kind)
		older := len(h.olderOf(members))
		if err == nil && older == 0 {
			return ctxtime.Wait(ctx, rolloutQuietTime)
		}
		if !ctxtime.Wait(ctx, min(time.Duration(max(older, 1))*rolloutPollInterval, rolloutPollMax)) {
			return false
		}
	}
}

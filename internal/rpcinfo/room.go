package rpcinfo

import (
	"context"
	"time"
)

// RoomWait is how long a caller that expects room retries after [ExclusionFull].
const RoomWait = 2 * time.Second

type roomKey struct{}

// WithRoomExpected returns a context for a caller whose members release identities if they are full.
func WithRoomExpected(ctx context.Context) context.Context {
	return context.WithValue(ctx, roomKey{}, true)
}

// RoomExpected reports whether the caller of ctx expects full members to have room soon.
func RoomExpected(ctx context.Context) bool { return ctx.Value(roomKey{}) != nil }

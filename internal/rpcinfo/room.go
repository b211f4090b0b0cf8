package rpcinfo

import (
	"context"
	"time"
)

// RoomWait is how long a caller that expects room retries after [ExclusionFull].
const RoomWait = 2 * time.Second

type roomKey struct{}

// WithRoomExpected returns a context for a caller that releases identities if its members are full.
// expected reports whether it can do so at present.
func WithRoomExpected(ctx context.Context, expected func() bool) context.Context {
	return context.WithValue(ctx, roomKey{}, expected)
}

// RoomExpected reports whether the caller of ctx expects full members to have room soon.
func RoomExpected(ctx context.Context) bool {
	expected, ok := ctx.Value(roomKey{}).(func() bool)
	return ok && expected()
}

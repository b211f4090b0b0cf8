// Package ctxlog passes a member's logger to the Claim and Write functions of a State, whose
// signatures have no room for it. Package sqlstate logs warnings with it, and package detach a
// panic. If an application calls those functions itself, the records go to the default logger, because
// neither may be discarded. The context of an activation has the logger too.
package ctxlog

import (
	"context"
	"log/slog"
)

type key struct{}

// With returns a context that carries a logger. It takes a function, because an application may
// replace the default logger after its member has joined.
func With(ctx context.Context, logger func() *slog.Logger) context.Context {
	return context.WithValue(ctx, key{}, logger)
}

// From returns the logger of ctx, or the default logger.
func From(ctx context.Context) *slog.Logger {
	if logger, ok := ctx.Value(key{}).(func() *slog.Logger); ok {
		return logger()
	}
	return slog.Default()
}

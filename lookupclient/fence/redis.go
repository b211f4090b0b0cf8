package fence

import (
	"context"
	_ "embed"
	"fmt"
	"strconv"
	"strings"

	"github.com/berth/berth/placement"
)

// FenceLua is the beginning of a script for Redis. Its text says how it is used; Redis runs it with a script of yours behind it.
//
//go:embed fence.lua
var FenceLua string

// Eval runs a script, as a client of Redis does. With github.com/redis/go-redis it is
//
//	func(ctx context.Context, script string, keys []string, args ...any) (any, error) {
//		return client.Eval(ctx, script, keys, args...).Result()
//	}
type Eval func(ctx context.Context, script string, keys []string, args ...any) (any, error)

// Script is what Redis is to do when the token is not stale.
type Script struct {
	// Text is in Lua. In it KEYS[1] and ARGV[1] are the token's; Keys and Args begin with KEYS[2] and ARGV[2]. What it returns is the reply,
	// and OK when it returns nothing. Clients take nil for an error: go-redis has redis.Nil for it.
	Text string
	Keys []string
	Args []any
}

// Redis shows a token at a resource and, when it is not stale, runs the script, in one step. resource is the key under which the
// newest token is kept; in a cluster of Redis all keys must have one slot ({…}). It fails with a *StaleError, with ErrNoToken,
// and with what eval returns.
func Redis(ctx context.Context, eval Eval, resource string, token placement.Epoch, s Script) (any, error) {
	if token == 0 {
		return nil, ErrNoToken
	}
	reply, err := eval(ctx, FenceLua+"\ndo\n"+s.Text+"\nend\nreturn redis.status_reply('OK')", append([]string{resource}, s.Keys...), append([]any{RedisToken(token)}, s.Args...)...)
	if err == nil {
		return reply, nil
	}
	if newest := newestOf(err); newest > token {
		return nil, &StaleError{Resource: resource, Token: token, Newest: newest}
	}
	return nil, fmt.Errorf("fence %.80q: %w", resource, err)
}

// newestOf is the token that an error of FenceLua has; zero for other errors, also for those of a script that begin in the same way.
func newestOf(err error) placement.Epoch {
	_, text, _ := strings.Cut(err.Error(), "STALE ")
	digits := len(text) - len(strings.TrimLeft(text, "0123456789"))
	n, err := strconv.ParseUint(text[:digits], 10, 64)
	if err != nil || digits != redisDigits {
		return 0
	}
	return placement.Epoch(n)
}

// redisDigits is the width to which FenceLua pads the tokens that it stores and reports.
const redisDigits = 20

// RedisToken returns a token as [FenceLua] stores it. The script also accepts it without the padding.
func RedisToken(token placement.Epoch) string { return fmt.Sprintf("%0*d", redisDigits, uint64(token)) }

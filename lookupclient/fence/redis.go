package fence

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/berth/berth/lookupclient/internal/outcome"
	"github.com/berth/berth/placement"
)

// FenceLua is a prefix for a Redis script that checks a fencing token. Its comments describe how to
// use it. [Redis] runs it followed by your script.
//
//go:embed fence.lua
var FenceLua string

// Eval runs a script through a Redis client. With github.com/redis/go-redis it is:
//
//	func(ctx context.Context, script string, keys []string, args ...any) (any, error) {
//		return client.Eval(ctx, script, keys, args...).Result()
//	}
//
// The client may retry by itself: see [Redis].
type Eval func(ctx context.Context, script string, keys []string, args ...any) (any, error)

// Script is the operation that [Redis] runs if the token is not stale.
type Script struct {
	// Text is Lua source. KEYS[1] and ARGV[1] are reserved for the token, so Keys and Args start at
	// KEYS[2] and ARGV[2]. The reply is the script's return value, or OK if it has no return
	// statement. Clients treat a nil reply as an error, such as redis.Nil in go-redis.
	Text string
	Keys []string
	Args []any
}

// Redis atomically checks a token and, if it is not stale, runs the script. resource is the key
// that stores the newest token. In Redis Cluster, all keys must share a hash slot ({…}). It returns
// a [*StaleError], [ErrNoToken], or the error from eval.
//
// If the client or a proxy sends a call twice, the script may run twice, so make it idempotent. But
// once the call has returned and a later one has run, Redis rejects a delayed copy. That also holds
// for a call that failed, if the later call is from the same process. Redis stores the order of
// calls in the key [RedisOrderKey]. A call that a concurrent one overtakes is sent again. After three
// times, this process's other calls for the resource wait for it.
func Redis(ctx context.Context, eval Eval, resource string, token placement.Epoch, s Script) (any, error) {
	outcome.Begin(ctx) // no rejection is certain, because clients of Redis retry
	if token == 0 {
		return nil, ErrNoToken
	}
	script := FenceLua + OrderLua + "\ndo\n" + s.Text + "\nend\nreturn redis.status_reply('OK')"
	keys := append([]string{resource}, s.Keys...)
	args := append([]any{RedisToken(token)}, s.Args...)
	reply, err := evalInOrder(ctx, eval, script, keys, args)
	if err == nil {
		return reply, nil
	}
	if newest := parseStale(err); newest > token {
		return nil, &StaleError{Resource: resource, Token: token, Newest: newest}
	}
	return nil, fmt.Errorf("fence %.80q: %w", resource, err)
}

// claimLua replies with an array of the value, or an empty one, because clients treat a nil reply
// as an error.
const claimLua = `local value = redis.call('GET', KEYS[2])
if value then return {value} end
return {}`

// ClaimRedis records the token and reads the string at key in one step. No write with a smaller
// token succeeds afterwards. found reports whether key exists. resource and the errors are those
// of [Redis]. To claim and load another data type, pass Redis a script that reads it.
func ClaimRedis(ctx context.Context, eval Eval, resource string, token placement.Epoch, key string) (value string, found bool, err error) {
	reply, err := onKey(ctx, eval, resource, token, claimLua, key)
	if err != nil {
		return "", false, err
	}
	values, ok := reply.([]any)
	if ok && len(values) == 0 {
		return "", false, nil
	}
	if ok && len(values) == 1 {
		switch v := values[0].(type) {
		case string:
			return v, true, nil
		case []byte:
			return string(v), true, nil
		}
	}
	return "", false, fmt.Errorf("fence %.80q: unexpected reply of type %T: must be a []any with at most one string", resource, reply)
}

// WriteRedis sets the string at key, unless the token is stale. resource and the errors are those
// of [Redis]. After an error from eval, the write may have been applied.
func WriteRedis(ctx context.Context, eval Eval, resource string, token placement.Epoch, key, value string) error {
	_, err := onKey(ctx, eval, resource, token, "redis.call('SET', KEYS[2], ARGV[2])", key, value)
	return err
}

// ErrSameKey means that the token and the value were given the same Redis key. Nothing was
// executed.
var ErrSameKey = errors.New("the token and the value need different keys")

// onKey runs a fenced script on one key.
func onKey(ctx context.Context, eval Eval, resource string, token placement.Epoch, text, key string, args ...any) (any, error) {
	if key == resource {
		return nil, fmt.Errorf("fence %.80q: %w", resource, ErrSameKey)
	}
	return Redis(ctx, eval, resource, token, Script{Text: text, Keys: []string{key}, Args: args})
}

// parseStale returns the newest token from a STALE error of FenceLua. It returns zero for other
// errors, including errors from the caller's script that also start with STALE.
func parseStale(err error) placement.Epoch {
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

// RedisToken returns a token as [FenceLua] stores it. The script also accepts it without the
// padding.
func RedisToken(token placement.Epoch) string { return fmt.Sprintf("%0*d", redisDigits, uint64(token)) }

package lookupclient

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// Level is the consistency level of a lookup.
type Level uint8

const (
	// Leased is linearizable, and is the default. A server that holds a read lease serves settled
	// placements locally, and checks everything else with the leader.
	Leased Level = iota
	// Leader is linearizable. The leader confirms its leadership after it receives the request.
	Leader
	// Stale reads the server's local state, however old, within the bounds set in [Read].
	Stale
)

var levels = [...]apiv1.Level_Name{apiv1.Level_LEASED, apiv1.Level_LEADER, apiv1.Level_STALE}

// Read holds the consistency options of a lookup. The zero value is what [Client.Lookup] uses.
type Read struct {
	Level Level
	// MaxStaleness rejects a state that may be older than this. It applies only to [Stale]. Zero
	// means no limit.
	MaxStaleness time.Duration
	// MinIndex requires a state that includes this log index. Pass the index of an earlier result
	// to get monotonic reads. A server waits 300ms for the index; the client then retries on other
	// servers until the context is done. Zero means any index.
	MinIndex uint64
}

// LookupAt returns the settled placement of id, read with the given options. It bypasses the cache.
// Besides the errors of [Client.Lookup], it returns [ErrUnavailable] if no server's state is recent
// enough, and [ErrInvalid] if r is invalid.
func (c *Client) LookupAt(ctx context.Context, id placement.Identity, r Read) (Placement, error) {
	req := &apiv1.LookupRequest{Kind: id.Kind, Key: id.Key, MinIndex: r.MinIndex, Level: -1}
	if int(r.Level) < len(levels) {
		req.Level = levels[r.Level]
	}
	if r.MaxStaleness != 0 {
		req.MaxStaleness = durationpb.New(r.MaxStaleness)
	}
	begin := time.Now()
	p, err := c.lookupRemote(ctx, req)
	if h := c.conn.config.Hooks.Lookup; h != nil {
		h(p, err, time.Since(begin))
	}
	return p, err
}

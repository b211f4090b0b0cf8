package api

import (
	"math"

	"github.com/oklog/ulid/v2"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/snapshot"
)

// requestOf returns a command with the fields that deduplicate retries.
func requestOf(r *apiv1.Retry) (c fsm.Command, err error) {
	if r.GetRequestId() == "" {
		return c, nil
	}
	id, err := ulid.ParseStrict(r.RequestId)
	if err != nil || id == (ulid.ULID{}) { // zero means no request ID
		return c, invalid("invalid request ID %.40q: must be a nonzero ULID", r.RequestId)
	}
	c.Request = snapshot.RequestID(id)
	if r.KnownIndex == math.MaxUint64 {
		return c, invalid("invalid known index %d: out of range", r.KnownIndex)
	}
	if c.Again = r.Again; r.Again || r.KnownIndex != 0 {
		c.Since = r.KnownIndex + 1
	}
	return c, nil
}

// itemRequest derives the request ID of one item from that of its batch.
func itemRequest(r snapshot.RequestID, item int) snapshot.RequestID {
	if r == (snapshot.RequestID{}) {
		return r
	}
	// Change the first random bits of the ULID. The last ones count up within a millisecond, so
	// changing them could produce the ID of another request.
	r[6], r[7] = r[6]^byte((item+1)>>8), r[7]^byte(item+1)
	return r
}

package apimsg

import (
	"crypto/sha256"
	"math"
	"strings"
	"uuid"

	"github.com/oklog/ulid/v2"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/snapshot"
)

// RequestOf returns a command with the fields that deduplicate retries.
func RequestOf(r *apiv1.Retry) (c fsm.Command, err error) {
	if r.GetRequestId() == "" {
		return c, nil
	}
	c.Request = parseRequestID(r.RequestId)
	if c.Request == (snapshot.RequestID{}) {
		return c, Invalid("invalid request ID %.48q: must be a nonzero ULID or UUID", r.RequestId)
	}
	if r.KnownIndex == math.MaxUint64 {
		return c, Invalid("invalid known index %d: out of range", r.KnownIndex)
	}
	c.Again = r.Again
	if r.Again || r.KnownIndex != 0 {
		c.Since = r.KnownIndex + 1
	}
	return c, nil
}

// parseRequestID parses a ULID or a UUID. It returns zero if text is neither, or is all zeros.
//
// A UUID is hashed, because ItemRequest and [snapshot.RequestID.Next] derive IDs by changing bytes
// 6 to 8. Those are random in a ULID, but a UUIDv7 may have its counter there. Every server must
// compute the same hash, so it can never change.
func parseRequestID(text string) snapshot.RequestID {
	if id, err := ulid.ParseStrict(text); err == nil {
		return snapshot.RequestID(id)
	}
	id, err := uuid.Parse(strings.ToLower(text)) // it knows the prefix of a URN only in lowercase
	if err != nil || id == uuid.Nil() {
		return snapshot.RequestID{}
	}
	sum := sha256.Sum256(id[:])
	return snapshot.RequestID(sum[:16])
}

// ItemRequest derives the request ID of one item from that of its batch.
func ItemRequest(r snapshot.RequestID, item int) snapshot.RequestID {
	if r == (snapshot.RequestID{}) {
		return r
	}
	// Change the first random bits of the ULID. The last ones count up within a millisecond, so
	// changing them could produce the ID of another request.
	r[6], r[7] = r[6]^byte((item+1)>>8), r[7]^byte(item+1)
	return r
}

// LooksUpFirst reports whether req, which may be nil, may be served as a lookup.
func LooksUpFirst(req *apiv1.PlaceRequest) bool {
	return req.GetLookupFirst() && !req.Keep && !req.Retry.GetAgain()
}

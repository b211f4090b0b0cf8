package apiv1

import (
	"math"
	"time"
)

// RequestBytesMax is the maximum size of a request that a server accepts.
const RequestBytesMax = 4 << 20

// AnswerBytesMax is the maximum size of a response, the largest that gRPC supports. With gRPC's
// default limit of 4 MiB, an unpaged ListMembers call fails if the members are numerous or have
// many kinds and labels.
const AnswerBytesMax = math.MaxInt32

// RevocationBytesMax is the maximum size of the lists in one Revocations message. That is about
// 29,000 certificates of berth certs. A longer message would delay the renewal of a member's lease.
const RevocationBytesMax = 1 << 20

// BatchMax is the maximum number of identities in one BatchLookup or BatchPlace request.
const BatchMax = 1000

// ActivatingLimitMax is the largest value in the max_activating field of a Join or a Resume.
const ActivatingLimitMax = 10_000

// PlaceTimeoutDefault is the timeout of Place and BatchPlace if the caller sets none. It is three
// default confirmation timeouts: the first candidate may use one in its queue and one to activate,
// and the second candidate gets the rest.
const PlaceTimeoutDefault = 15 * time.Second

package apiv1

import "math"

// RequestBytesMax is the maximum size of a request that a server accepts.
const RequestBytesMax = 4 << 20

// AnswerBytesMax is the maximum size of a response, the largest that gRPC supports. With gRPC's
// default limit of 4 MiB, an unpaged ListMembers call fails if the members are numerous or have
// many kinds and labels.
const AnswerBytesMax = math.MaxInt32

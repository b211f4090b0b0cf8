package apiv1

import "math"

// RequestBytesMax is the size of the largest request that a server accepts.
const RequestBytesMax = 4 << 20

// AnswerBytesMax is the size of the largest answer: what gRPC can carry. A client that leaves it at gRPC's own limit, 4 MiB, is refused
// the list of the members when they say much of themselves, or are many.
const AnswerBytesMax = math.MaxInt32

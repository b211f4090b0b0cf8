package httproute

import "sync/atomic"

const (
	// bufferedBytesMax limits what a process buffers for all requests together: bodies that wait for a
	// turn or a retry, and responses that wait for the end of a turn. Past it, they are streamed.
	bufferedBytesMax = 64 << 20
	// messageBytesMax limits what is retained of one request for a retry, or of one response.
	messageBytesMax = 16 << 20
)

var bufferedBytes atomic.Int64

// reservation is the part of bufferedBytesMax that one buffer uses.
type reservation struct{ bytes int64 }

// grow adds n bytes, and reports whether they were available.
func (r *reservation) grow(n int) bool {
	if bufferedBytes.Add(int64(n)) > bufferedBytesMax {
		bufferedBytes.Add(-int64(n))
		return false
	}
	r.bytes += int64(n)
	return true
}

func (r *reservation) release() {
	if r.bytes > 0 {
		bufferedBytes.Add(-r.bytes)
		r.bytes = 0
	}
}

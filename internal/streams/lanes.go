package streams

import (
	"slices"
	"sync"
)

// lane is the place of one of the connections to an address. If that connection must be replaced, the next one
// takes the same lane. So a dial that tries again never meets a second outdated connection.
type lane struct {
	address string
	index   int
}

// lanes spreads streams over connections. The streams of one TCP connection share its rate, and all wait while
// it repeats a lost packet. So a stream shares a connection only if no lane is free.
type lanes struct {
	mu      sync.Mutex
	streams map[string][]int // by address and index, including the streams that are being dialed
}

// take counts a stream in the lane that has the fewest, of the count lanes to address.
func (l *lanes) take(address string, count int) lane {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.streams == nil {
		l.streams = map[string][]int{}
	}
	streams := l.streams[address]
	if streams == nil {
		streams = make([]int, count)
		l.streams[address] = streams
	}
	index := slices.Index(streams, slices.Min(streams))
	streams[index]++
	return lane{address, index}
}

// release undoes take.
func (l *lanes) release(taken lane) {
	l.mu.Lock()
	defer l.mu.Unlock()
	streams := l.streams[taken.address]
	streams[taken.index]--
	if slices.Max(streams) == 0 {
		delete(l.streams, taken.address)
	}
}

package streams

import (
	"net"
	"slices"
	"sync"
	"time"
)

const (
	// roundTripPerLane is how much of a peer's distance calls for one more lane.
	roundTripPerLane = time.Millisecond
	lanesMax         = 32
)

// LanesFor returns over how many connections to spread the streams to the peer of conn.
//
// With packet loss, the rate of a TCP connection is inversely proportional to its round trip. So the number of
// lanes is proportional to the round trip: a peer 20 ms away gets 20. A peer in the same data center gets one,
// which makes a backlog cheapest, because its requests share one handshake and many system calls.
func LanesFor(conn net.Conn) int {
	tcp, ok := unwrap[*net.TCPConn](conn)
	if !ok {
		return 1
	}
	return lanesAt(roundTripOf(tcp))
}

func lanesAt(roundTrip time.Duration) int {
	return int(min(max(1, roundTrip/roundTripPerLane), lanesMax))
}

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

// take counts a stream in the lane to address that has the fewest. An address has one lane until [lanes.widen].
func (l *lanes) take(address string) lane {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.streams == nil {
		l.streams = map[string][]int{}
	}
	streams := l.streams[address]
	if streams == nil {
		streams = make([]int, 1)
		l.streams[address] = streams
	}
	index := slices.Index(streams, slices.Min(streams))
	streams[index]++
	return lane{address, index}
}

// widen gives the address of a taken lane at least count lanes, until its last stream is released.
func (l *lanes) widen(taken lane, count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	streams := l.streams[taken.address]
	l.streams[taken.address] = append(streams, make([]int, max(0, count-len(streams)))...)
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

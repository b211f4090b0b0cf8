package streams

import (
	"net"
	"slices"
	"sync"
	"time"
)

const (
	// roundTripPerSlot is how much of a peer's distance calls for one more slot.
	roundTripPerSlot = time.Millisecond
	slotsMax         = 32
)

// SlotsFor returns over how many connections to spread the streams to the peer of conn.
//
// With packet loss, the rate of a TCP connection is inversely proportional to its round trip. So the number of
// slots is proportional to the round trip: a peer 20 ms away gets 20. A peer in the same data center gets one,
// which makes a backlog cheapest, because its requests share one handshake and many system calls.
func SlotsFor(conn net.Conn) int {
	tcp, ok := unwrap[*net.TCPConn](conn)
	if !ok {
		return 1
	}
	return slotsAt(roundTripOf(tcp))
}

func slotsAt(roundTrip time.Duration) int {
	return int(min(max(1, roundTrip/roundTripPerSlot), slotsMax))
}

// connSlot is the place of one of the connections to an address. If that connection must be replaced, the next one
// takes the same slot. So a dial that tries again never meets a second outdated connection.
type connSlot struct {
	address string
	index   int
}

// connSlots spreads streams over connections. The streams of one TCP connection share its rate, and all wait while
// it repeats a lost packet. So a stream shares a connection only if no slot is free.
type connSlots struct {
	mu      sync.Mutex
	streams map[string][]int // by address and index, including the streams that are being dialed
}

// take counts a stream in the slot to address that has the fewest. An address has one slot until [connSlots.widen].
func (l *connSlots) take(address string) connSlot {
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
	return connSlot{address, index}
}

// widen gives the address of a taken slot at least count slots, until its last stream is released.
func (l *connSlots) widen(taken connSlot, count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	streams := l.streams[taken.address]
	l.streams[taken.address] = append(streams, make([]int, max(0, count-len(streams)))...)
}

// release undoes take.
func (l *connSlots) release(taken connSlot) {
	l.mu.Lock()
	defer l.mu.Unlock()
	streams := l.streams[taken.address]
	streams[taken.index]--
	if slices.Max(streams) == 0 {
		delete(l.streams, taken.address)
	}
}

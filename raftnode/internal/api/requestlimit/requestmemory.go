package requestlimit

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/serving"
)

const (
	// requestMemoryMax is the byte budget for a server's requests in flight. Half of it, which one
	// client can get, holds a thousand full batches of short keys: more than may wait for
	// admission.
	requestMemoryMax = 256 << 20
	// smallRequestMax is the cost up to which a request bypasses the budget. Every keepalive, lock
	// operation and call for a single identity costs less.
	smallRequestMax = 16 << 10
	// retryMemory is the retry hint of a request that exceeds the budget.
	retryMemory = 250 * time.Millisecond
)

// Memory is the byte budget. Nothing waits for it. A client that already has a request in
// flight may not hold more than stays free, so one client gets at most half of the budget, and n
// busy clients converge to 1/(n+1) each.
type Memory struct {
	mu   sync.Mutex
	used int
	held map[string]int // by client
}

// Reservation is the part of the byte budget that one request holds. It is not safe for concurrent
// use.
type Reservation struct {
	memory *Memory
	client string
	bytes  int
}

// Reserve returns an empty reservation for a request of a client.
func (m *Memory) Reserve(client string) *Reservation {
	return &Reservation{memory: m, client: client}
}

// ReserveCall returns an empty reservation for the request of a gRPC call.
func (m *Memory) ReserveCall(ctx context.Context) CallReservation {
	return CallReservation{Reservation{memory: m}, ctx}
}

// GrowTo raises the reservation to cost bytes, or returns OVERLOADED and leaves it as it is.
func (r *Reservation) GrowTo(cost int) error {
	if cost <= max(smallRequestMax, r.bytes) {
		return nil
	}
	m, more := r.memory, cost-r.bytes
	m.mu.Lock()
	defer m.mu.Unlock()
	free, held := requestMemoryMax-m.used-more, m.held[r.client]
	// If the client holds more than this reservation, it has another request in flight.
	exceedsShare := held > r.bytes && held+more > free
	if free < 0 || exceedsShare {
		const message = "the server has too many large requests in flight; nothing was changed"
		return apiv1.Status(apiv1.ReasonOverloaded, message, nil, retryMemory).Err()
	}
	if m.held == nil {
		m.held = map[string]int{}
	}
	m.used, m.held[r.client], r.bytes = m.used+more, held+more, cost
	return nil
}

// Release returns the reserved bytes to the budget.
func (r *Reservation) Release() {
	if r.bytes == 0 {
		return
	}
	m := r.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	m.held[r.client] -= r.bytes
	if m.held[r.client] == 0 {
		delete(m.held, r.client)
	}
	m.used, r.bytes = m.used-r.bytes, 0
}

// CallReservation is the [Reservation] of a gRPC call. It identifies the client only if the request
// is large.
type CallReservation struct {
	Reservation
	ctx context.Context
}

// GrowTo is like [Reservation.GrowTo].
func (r *CallReservation) GrowTo(cost int) error {
	if cost > smallRequestMax && r.client == "" {
		if p, ok := peer.FromContext(r.ctx); ok && p.Addr != nil {
			r.client = p.Addr.String()
		}
		// The clients of a follower get separate shares. A client that sets the header itself gains
		// no more than by opening more connections.
		if names := metadata.ValueFromIncomingContext(r.ctx, serving.ClientHeader); len(names) > 0 {
			r.client += " " + names[0]
		}
	}
	return r.Reservation.GrowTo(cost)
}

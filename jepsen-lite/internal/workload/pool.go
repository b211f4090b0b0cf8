package workload

import (
	"fmt"
	"sync"
)

const (
	// ClientsMax is the number of clients that share an identity. The cost of the linearizability
	// check grows steeply with it.
	ClientsMax = 8
	// opsPerKeyMax is the number of operations after which a fresh identity replaces a used one.
	opsPerKeyMax = 200
)

// keyPool supplies the identities that a group of clients uses. It is safe for concurrent use.
type keyPool interface {
	// take returns the key for the next operation. draw returns a random integer in [0, n).
	take(draw func(n int) int) string
	// keys returns all keys offered so far, and current those on offer now.
	keys() []string
	current() []string
}

// pool is a keyPool for a group of clients in one process.
type pool struct {
	prefix string

	mu    sync.Mutex
	slots []slot
	made  int
	all   []string
}

// slot is a key and the number of operations that it has left.
type slot struct {
	key  string
	left int
}

// newPool returns a pool that offers size keys at a time.
func newPool(prefix string, size int) *pool {
	p := &pool{prefix: prefix, slots: make([]slot, size)}
	for i := range p.slots {
		p.fillLocked(i)
	}
	return p
}

func (p *pool) fillLocked(i int) {
	p.made++
	p.slots[i] = slot{fmt.Sprintf("%s-%d", p.prefix, p.made), opsPerKeyMax}
	p.all = append(p.all, p.slots[i].key)
}

func (p *pool) take(draw func(n int) int) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := draw(len(p.slots))
	if p.slots[i].left == 0 {
		p.fillLocked(i)
	}
	p.slots[i].left--
	return p.slots[i].key
}

func (p *pool) keys() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]string(nil), p.all...)
}

func (p *pool) current() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var list []string
	for _, s := range p.slots {
		list = append(list, s.key)
	}
	return list
}

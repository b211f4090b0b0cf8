package sqlstate

import (
	"runtime"
	"sync"
	"weak"
)

// weakMap attaches values to objects, and does not keep the objects from being collected. A value
// must not refer to its object.
type weakMap[K, V any] struct {
	mu     sync.Mutex
	values map[weak.Pointer[K]]V
}

// get returns the value of an object. The first call creates it.
func (m *weakMap[K, V]) get(object *K, create func() V) V {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.values == nil {
		m.values = map[weak.Pointer[K]]V{}
	}
	key := weak.Make(object)
	if _, exists := m.values[key]; !exists {
		m.values[key] = create()
		runtime.AddCleanup(object, m.delete, key)
	}
	return m.values[key]
}

func (m *weakMap[K, V]) delete(key weak.Pointer[K]) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.values, key)
}

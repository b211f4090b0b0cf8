// Package weakmap attaches state to objects of other packages, such as an application's *sql.DB.
// Such an object has no field for that state, and nothing reports when the application is done with it.
// An ordinary map would therefore keep each object for the life of the process.
package weakmap

import (
	"runtime"
	"sync"
	"weak"
)

// Map attaches values to objects, and does not keep the objects from being collected. A value
// must not refer to its object.
type Map[K, V any] struct {
	mu     sync.Mutex
	values map[weak.Pointer[K]]V
}

// Get returns the value of an object. The first call creates it.
func (m *Map[K, V]) Get(object *K, create func() V) V {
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

func (m *Map[K, V]) delete(key weak.Pointer[K]) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.values, key)
}

package sqlpool

import "github.com/berth/berth/lookupclient/internal/weakmap"

// Shared has one value for all DBs with the same pool. A DB with an application's wrapper of a pgx pool
// has its own. The zero value is ready for use.
type Shared[V any] struct{ values weakmap.Map[recovery, V] }

// Get returns the value for db. The first call creates it.
func (s *Shared[V]) Get(db *DB, create func() V) V { return s.values.Get(db.recovery, create) }

package keys

import "github.com/berth/berth/lookupclient"

// EndIfUnused releases a key that has had no request and no alarm, unless the key is always on. It is for
// keys that were activated only for a sweep's visit.
func (t *Table) EndIfUnused(a *lookupclient.Activation) {
	t.update(a, func(r *record) {
		isUsed := r.requested || r.hasState || t.entries[a.Identity].requests > 0 || a.Kept()
		r.ended = r.ended || !isUsed
	})
}

package snapshot

import "github.com/berth/berth/placement"

// WithoutCallers returns the state as feature level 1 represents it: no session, member, block or
// request result has a caller. v must be at level 2 or below, and is not modified. It makes one pass
// over the view.
func (v *View) WithoutCallers() *View {
	e := NewEditor(v)
	e.v.Cluster.FeatureLevel = min(1, v.Cluster.FeatureLevel)
	for m := range v.Members() {
		if m.Caller != "" {
			e.clearMemberCaller(*m)
		}
	}
	for s := range v.Sessions(0) {
		if s.Caller != "" {
			t := &e.v.lockTables
			r := t.sessions.edit(e.v.gen, s.ID)
			r.Caller = ""
			t.digest += sessionDigest(&r.Session) - sessionDigest(&s)
		}
	}
	for b := range v.Blocks() {
		if b.Caller != "" {
			b.Caller = ""
			_ = e.PutBlock(b) // it replaces a block, so it cannot exceed the limit
		}
	}
	e.v.results = results{discardedIndex: v.results.discardedIndex}
	clear(e.resultsByID)
	v.results.all(func(r *Result) {
		// Two callers may have used one ID in the same log entry, which a single scope cannot hold.
		if old := e.Recall(r.Request); old == nil || old.Index < r.Index {
			unscoped := *r
			unscoped.Scope = 0
			e.resultsByID[unscoped.key()] = e.v.results.add(unscoped)
		}
	})
	return e.Publish()
}

func (e *Editor) clearMemberCaller(m placement.Member) {
	m.Caller = ""
	i, _ := e.v.incarnations.get(incarnationKey(m.Incarnation))
	e.v.slots.edit(e.v.gen, i).member = &m
	if m.State.IsCurrent() {
		e.mutableRoster().Put(&m)
	}
}

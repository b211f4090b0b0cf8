package api

import (
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// placementQuota enforces the server's limit on the number of placements. Concurrent calls can
// exceed the limit by what they place.
type placementQuota struct {
	view  *snapshot.View
	limit int // zero unless the limit is reached
}

func (s *Server) quota(v *snapshot.View) placementQuota {
	limit := s.backend.Self().PlacementsMax
	if limit == 0 || v.RecordCount() < limit { // avoids adding up the members' loads
		return placementQuota{}
	}
	if settled, pending := v.Count(); settled+pending < limit {
		return placementQuota{}
	}
	return placementQuota{v, limit}
}

// check returns LIMIT_REACHED if id would exceed the limit. A retry always passes, because it must
// find out what an earlier attempt did.
func (r placementQuota) check(id placement.Identity, retry bool) error {
	if r.limit == 0 || retry {
		return nil
	}
	if e, _ := r.view.Lookup(id); e.Phase != placement.Absent {
		return nil
	}
	return fail(apiv1.ReasonLimitReached, identityData(id), "cannot place %v: the limit of %d placements is reached; nothing was changed", id, r.limit)
}

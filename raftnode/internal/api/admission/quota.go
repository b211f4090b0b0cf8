package admission

import (
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/snapshot"
)

// Quota enforces the server's limit on the number of placements. Concurrent calls can
// exceed the limit by what they place.
type Quota struct {
	view  *snapshot.View
	limit int // zero unless the limit is reached
}

// QuotaOf returns the quota for the leader's newest view.
func QuotaOf(t serving.Leader) Quota {
	v, limit := t.Group.View(), t.Backend.Self().PlacementsMax
	if limit == 0 || v.RecordCount() < limit { // avoids adding up the members' loads
		return Quota{}
	}
	if settled, pending := v.Count(); settled+pending < limit {
		return Quota{}
	}
	return Quota{v, limit}
}

// Check returns LIMIT_REACHED if id would exceed the limit. A retry always passes, because it must
// find out what an earlier attempt did.
func (r Quota) Check(id placement.Identity, retry bool) error {
	if r.limit == 0 || retry {
		return nil
	}
	if e, _ := r.view.Lookup(id); e.Phase != placement.Absent {
		return nil
	}
	return apimsg.Errorf(apiv1.ReasonLimitReached, apimsg.IdentityData(id),
		"cannot place %v: the limit of %d placements is reached; nothing was changed", id, r.limit)
}

package diagnosis

import (
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/snapshot"
)

// lostWritesShown is how long the status and the metric show a member's report of lost writes. The service recovers by
// itself, so the time only has to let an operator notice.
const lostWritesShown = time.Hour

// kindsWithLostWrites returns the sorted kinds that have a recent report. A leader with a wrong clock may have dated a
// report far into the future, which must not keep the report for that long.
func kindsWithLostWrites(v *snapshot.View) (kinds []string) {
	for kind, t := range v.KindTables() {
		if t.LostWritesAt != 0 && time.Since(lostWritesTime(t)).Abs() < lostWritesShown {
			kinds = append(kinds, kind)
		}
	}
	return kinds
}

func lostWritesTime(t snapshot.KindTable) time.Time {
	return time.UnixMilli(int64(t.LostWritesAt)).UTC()
}

func (a assessment) checkLostWrites() {
	found := 0
	for _, kind := range kindsWithLostWrites(a.view) {
		if !a.visible(kind) {
			continue
		}
		if found++; found <= kindWarningsMax {
			a.warn(apiv1.Warning_LOST_WRITES,
				"the database of the kind %s has lost confirmed writes, last reported at %s; the service's logs name the identities",
				kind, lostWritesTime(a.view.KindTable(kind)).Format(time.RFC3339)).Kind = kind
		}
	}
	if found > kindWarningsMax {
		a.warn(apiv1.Warning_LOST_WRITES, "the databases of %d more kinds have lost confirmed writes", found-kindWarningsMax)
	}
}

package workload

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"iter"
	"slices"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// contentHash returns the hex SHA-256 of the logical content of v. Two servers at the same log
// index have the same hash. Their snapshot files may still differ, because each server numbers
// slots and buckets independently and frees obsolete data at its own pace.
//
// Request results and the data of feature level 3 are covered only by the digest, which was
// recomputed from them when the file was decoded.
func contentHash(v *snapshot.View) string {
	h := sha256.New()
	_, _ = fmt.Fprintln(h, v.Index, v.Term, v.Time, v.Barrier, v.OldestRemoval(), v.ForgottenIndex(), v.Cluster, v.Digest())
	for k := range v.Kinds() {
		_, _ = fmt.Fprintf(h, "kind %q %+v\n", k, v.KindSettings(k))
	}
	writeValues(h, "server", v.Servers(), nil)
	writeValues(h, "session", v.Sessions(0), nil)
	for l := range v.Locks("") {
		_, _ = fmt.Fprintf(h, "lock %q %v\n", l.Name, l.Use)
		for c, held := range l.Claims() {
			_, _ = fmt.Fprintf(h, "claim %+v %v\n", c, held)
		}
	}
	writeValues(h, "block", v.Blocks(), nil)
	writeValues(h, "move", v.Moves(), nil)
	writeValues(h, "crash", v.Crashes(), nil)
	writeValues(h, "member", func(yield func(memberRecord) bool) {
		for m, load := range v.Members() {
			stands := v.Roster.Find(m.ID)
			if !yield(memberRecord{*m, load, stands != nil && stands.Incarnation == m.Incarnation}) {
				return
			}
		}
	}, func(a, b memberRecord) int { return cmp.Compare(a.Incarnation, b.Incarnation) })
	writeValues(h, "placement", func(yield func(placementRecord) bool) {
		for p := range v.Placements() {
			if !yield(placementRecord{p.Identity, p.Entry}) {
				return
			}
		}
	}, func(a, b placementRecord) int {
		return cmp.Or(cmp.Compare(a.identity.Kind, b.identity.Kind), cmp.Compare(a.identity.Key, b.identity.Key))
	})
	return hex.EncodeToString(h.Sum(nil))
}

// memberRecord is a member with its load, and whether it is the current incarnation of its name.
type memberRecord struct {
	placement.Member
	load    snapshot.Load
	current bool
}

// placementRecord is an identity with its placement.
type placementRecord struct {
	identity placement.Identity
	entry    placement.Entry
}

// writeValues writes one line per value, sorted by order unless that is nil.
func writeValues[T any](w io.Writer, what string, values iter.Seq[T], order func(a, b T) int) {
	all := slices.Collect(values)
	if order != nil {
		slices.SortFunc(all, order)
	}
	for _, x := range all {
		_, _ = fmt.Fprintf(w, "%s %+v\n", what, x)
	}
}

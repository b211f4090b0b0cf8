package admincmd

import (
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/berth/berth/cmd/internal/backupdir"
	"github.com/berth/berth/fsm"
	"github.com/berth/berth/snapshot"
)

// keepLaterRevocations adds the revocations of the latest snapshot in dir to the state that is restored. Going
// back to an older backup undoes a mistake, but must not let a revoked key back in.
func (r *restoreCmd) keepLaterRevocations(dir backupdir.Dir) {
	v := r.config.View
	revoked, path := dir.RevokedAfter(v.Header())
	revoked = slices.DeleteFunc(revoked, v.IsRevoked)
	if len(revoked) == 0 {
		return
	}
	count := english.Plural(len(revoked), "later revocation", "")
	if v.Cluster.FeatureLevel < fsm.RevocationLevel {
		r.Note(fmt.Sprintf("%s has %s, which a cluster below feature level %d cannot store; "+
			"berth snapshot diff lists them, and berth certs revoke --serial revokes them again", path, count, fsm.RevocationLevel))
		return
	}
	e := snapshot.NewEditor(v)
	for _, id := range revoked {
		e.Revoke(id)
	}
	r.config.View = e.Publish()
	r.Note(fmt.Sprintf("%s has %s, which the new cluster keeps", path, count))
}

// awaitLaterLease makes the new cluster wait for the lease of the latest snapshot in dir, if that lease is longer
// than the one in the state that is restored. The old cluster's members may still rely on the longer lease.
func (r *restoreCmd) awaitLaterLease(dir backupdir.Dir) {
	v := r.config.View
	lease, path := dir.LeaseAfter(v.Header())
	if lease <= v.Header().LongestLease {
		return
	}
	cluster := v.Cluster
	cluster.MaxMemberTTL = lease
	e := snapshot.NewEditor(v)
	e.SetCluster(cluster)
	r.config.View = e.Publish()
	r.Note(fmt.Sprintf("%s has a longer lease of %v, for which the first server waits", path, time.Duration(lease)))
}

package memberstream

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/snapshot"
)

// peerKeys returns the secrets with which a member signs the requests that it forwards, by kind.
func (m *memberStream) peerKeys(inc placement.Incarnation) map[string][]byte {
	view := m.Group.View()
	member := view.Incarnation(inc)
	if member == nil {
		return nil
	}
	caller := access.CallerOf(m.ctx)
	keys := make(map[string][]byte, len(member.Kinds))
	for _, kind := range member.Kinds {
		// The member may have resumed its incarnation with a certificate that allows fewer kinds than at its
		// join.
		if caller.MayUse(kind) {
			keys[kind] = peerKey(view.Cluster, kind)
		}
	}
	return keys
}

// peerKey derives a kind's secret from the cluster's Seed. The seed suits that purpose because it is random,
// every leader has the same one in the replicated state, and members never learn it.
func peerKey(cluster snapshot.Cluster, kind string) []byte {
	mac := hmac.New(sha256.New, binary.BigEndian.AppendUint64(nil, cluster.Seed))
	mac.Write([]byte("peer key " + cluster.ID + " " + kind))
	return mac.Sum(nil)
}

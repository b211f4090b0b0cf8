package apimsg

import (
	"strings"
	"testing"

	"github.com/berth/berth/internal/rpcinfo"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader"
	"github.com/berth/berth/snapshot"
)

// Released clients match the prefixes, and newer ones read the code.
func TestNoEligible_CodeAndFrozenPrefix(t *testing.T) {
	e := snapshot.NewEditor(snapshot.Empty())
	if err := e.AddKind("cart"); err != nil {
		t.Fatal(err)
	}
	m := &placement.Member{ID: "m", Incarnation: 1, Address: "h:1", Kinds: []string{"cart"}, State: placement.MemberLive, Capacity: 1}
	m.Normalize()
	e.Join(m)
	e.Seek(placement.Identity{Kind: "cart", Key: "other"})
	e.Put(placement.Entry{Phase: placement.Settled, Owner: 1, Epoch: 1})
	v := e.Publish()
	for _, tt := range []struct {
		failure      placement.FailureCode
		prefix, code string
	}{
		{0, "is full", rpcinfo.ExclusionFull},
		{placement.FailureActivation, "failed", rpcinfo.ExclusionFailed},
		{placement.FailureTimeout, "did not confirm in time", rpcinfo.ExclusionFailed},
		{placement.FailureCrash, "crashed", rpcinfo.ExclusionFailed},
		{placement.FailureRefused, "refused", rpcinfo.ExclusionAbsent},
	} {
		var failures []leader.Failure
		if tt.failure != 0 {
			failures = []leader.Failure{{Member: m.ID, Failure: placement.Failure{Code: tt.failure}}}
		}
		_, data, _ := apiv1.ReasonOf(NoEligible(v, placement.Identity{Kind: "cart", Key: "1"}, failures))
		if !strings.HasPrefix(data["member.m"], tt.prefix) || data[rpcinfo.ExclusionKey] != tt.code {
			t.Errorf("got %q, want the prefix %q and the code %q", data, tt.prefix, tt.code)
		}
	}
}

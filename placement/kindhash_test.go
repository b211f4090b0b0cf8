package placement

import (
	"fmt"
	"testing"
)

// checkKindsIndependent checks that the owners of one key in two kinds are independent: with n
// members, they coincide for one key in n.
func checkKindsIndependent(s Strategy, from []*Member) error {
	const keys = 4000
	same := 0
	for i := range keys {
		key := fmt.Sprint("tenant-", i)
		a := s.Choose(&Query{Identity: Identity{"cart", key}, Epoch: Epoch(2*i + 1), Load: noLoad}, from)
		b := s.Choose(&Query{Identity: Identity{"user", key}, Epoch: Epoch(2*i + 2), Load: noLoad}, from)
		if a.Owner == b.Owner {
			same++
		}
	}
	// Four standard deviations are a sixth of the expected count.
	if want := keys / len(from); same < want*5/6 || same > want*7/6 {
		return fmt.Errorf("%d of %d keys have the same owner in two kinds, want about %d", same, keys, want)
	}
	return nil
}

// keyOnly is a broken strategy that hashes only the key.
type keyOnly struct{ Rendezvous }

func (k keyOnly) Choose(q *Query, candidates []*Member) Choice {
	x := *q
	x.Identity.Kind = "any"
	return k.Rendezvous.Choose(&x, candidates)
}

// The kind is part of the hash, so identities that share a key do not all land on one member.
// protoactor-go/1 ignores the kind, as protoactor-go does. The check must detect that, and
// keyOnly.
func TestStrategies_HashTheKind(t *testing.T) {
	from := loopback(8)
	for _, s := range strategies {
		if err := checkKindsIndependent(s, from); (err == nil) != (s != ProtoActorGo1{}) {
			t.Errorf("%s: got %v, want an error only for protoactor-go/1", s.Name(), err)
		}
	}
	if checkKindsIndependent(keyOnly{}, from) == nil {
		t.Error("the check accepted a strategy that hashes only the key")
	}
}

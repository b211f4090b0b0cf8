package snapshot

import (
	"cmp"
	"fmt"
	"iter"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot/internal/snapshotpb"
)

// KeptMax is the maximum number of kept identities. The leader checks all of them about once a
// second, however many there are.
const KeptMax = 1 << 16

// Kept is an identity that the leader places again whenever it has no owner.
type Kept struct {
	Identity placement.Identity
	// Near is the locality hint for its placements.
	Near placement.Near
	// Epoch is that of the command that made the identity kept. A placement with a smaller epoch
	// is older than this record.
	Epoch placement.Epoch
	// Since is the replicated clock at that command, in Unix milliseconds.
	Since uint64
}

func (k *Kept) digest() uint64 {
	x := uint64(50)
	for _, s := range [...]string{k.Identity.Kind, k.Identity.Key, string(k.Near.Member), k.Near.Label.Name, k.Near.Label.Value} {
		x = foldText(x, s)
	}
	return fold(fold(x, uint64(k.Epoch)), k.Since)
}

// keptTable holds a view's kept identities, keyed by Identity.String.
type keptTable struct {
	all    tree[string, Kept]
	digest uint64 // sum of the entries' digests
}

// Kept returns the record of a kept identity. ok is false if the identity is not kept.
func (v *View) Kept(id placement.Identity) (k Kept, ok bool) {
	if v.kept.all.count == 0 {
		return Kept{}, false
	}
	return v.kept.all.find(id.String())
}

// KeptAfter yields the kept identities whose string form is greater than after, in that order.
func (v *View) KeptAfter(after string) iter.Seq[Kept] {
	return func(yield func(Kept) bool) {
		for _, k := range v.kept.all.from(after) {
			if !yield(*k) {
				return
			}
		}
	}
}

// KeptCount returns the number of kept identities, which is at most [KeptMax].
func (v *View) KeptCount() int { return v.kept.all.count }

// KeptUnsettled returns the number of kept identities that have no settled owner. It looks up each.
func (v *View) KeptUnsettled() (n int) {
	for k := range v.KeptAfter("") {
		if e, _ := v.Lookup(k.Identity); e.Phase != placement.Settled {
			n++
		}
	}
	return n
}

// PutKept adds or replaces the record of a kept identity. It returns [ErrLimit] if there are
// already [KeptMax] others.
func (e *Editor) PutKept(k Kept) error {
	t, key := &e.v.kept, k.Identity.String()
	if old := t.all.get(key); old != nil {
		t.digest -= old.digest()
	} else if t.all.count >= KeptMax {
		return fmt.Errorf("keep %v: %w: at most %d kept identities", k.Identity, ErrLimit, KeptMax)
	}
	t.all.put(e.v.gen, key, k)
	t.digest += k.digest()
	return nil
}

// DropKept stops keeping an identity, and reports whether it was kept.
func (e *Editor) DropKept(id placement.Identity) bool {
	old, ok := e.v.Kept(id)
	if ok {
		e.v.kept.digest -= old.digest()
		e.v.kept.all.remove(e.v.gen, id.String())
	}
	return ok
}

func (v *View) encodeKept(f *frameWriter) error {
	var m snapshotpb.KeptIdentities
	left := v.KeptCount()
	for k := range v.KeptAfter("") {
		left--
		m.Kept = append(m.Kept, &snapshotpb.Kept{
			Kind: k.Identity.Kind, Key: k.Identity.Key, Epoch: uint64(k.Epoch), SinceMs: k.Since,
			NearMember: string(k.Near.Member), NearLabel: k.Near.Label.Name, NearValue: k.Near.Label.Value,
		})
		if len(m.Kept) == recordsPerFrame || left == 0 {
			if err := f.message(frameKept, &m); err != nil {
				return err
			}
			m.Kept = nil
		}
	}
	return nil
}

func (d *decoder) decodeKept(payload []byte) error {
	var m snapshotpb.KeptIdentities
	if err := d.message(payload, &m); err != nil {
		return err
	}
	for _, p := range m.Kept {
		k := Kept{
			Identity: placement.Identity{Kind: p.Kind, Key: p.Key}, Epoch: placement.Epoch(p.Epoch), Since: p.SinceMs,
			Near: placement.Near{Member: placement.MemberID(p.NearMember), Label: placement.Label{Name: p.NearLabel, Value: p.NearValue}},
		}
		if err := cmp.Or(k.Identity.Validate(), k.Near.Validate()); err != nil {
			return d.f.corrupt("invalid kept identity", err)
		}
		if _, ok := d.e.v.Kept(k.Identity); ok {
			return d.f.corrupt("duplicate kept identity", nil)
		}
		if err := d.e.PutKept(k); err != nil {
			return d.f.corrupt("too many kept identities", err)
		}
	}
	return nil
}

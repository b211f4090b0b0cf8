package sqlstate

import (
	"slices"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// This file keeps the receipts of a value that is deleted or replaced, so that no request is applied again.

// keepReceipts copies the receipts to what a deletion leaves.
func (o *Once[T, R]) keepReceipts(id placement.Identity, from, to *T) {
	receipts := *o.field(from)
	if len(receipts) == 0 {
		return // the row becomes empty
	}
	o.prepare(id, to)
	*o.field(to) = receipts
}

// restoreReceipts adds the receipts that a change has lost to its result. Such a change has replaced the value with
// a new one, or with an older copy.
func (o *Once[T, R]) restoreReceipts(a *lookupclient.Activation, before, after T) (_ T, isRestored bool) {
	had := *o.fieldOrSpare(&before)
	if len(had) == 0 {
		return after, false
	}
	has := *o.fieldOrSpare(&after)
	isOfOnce := len(has) > 0 && has[len(has)-1] == sharedOf(a).newest // so it lacks only what is in the table
	if isOfOnce || slices.Equal(has, had) {
		return after, false
	}
	lost := slices.DeleteFunc(slices.Clone(had), func(r receipt) bool { return slices.Contains(has, r) })
	o.prepare(a.Identity, &after)
	*o.fieldOrSpare(&after) = slices.Concat(has, lost)
	return after, len(*o.fieldOrSpare(&after)) > len(has)
}

// prepare calls the State's Prepare, which the function field may need, as with a T that is a pointer.
func (o *Once[T, R]) prepare(id placement.Identity, v *T) {
	if o.state.Prepare != nil {
		o.state.Prepare(id, v)
	}
}

// fieldOrSpare returns the address of a value's receipts. A program that does not pass each value to the Once may
// have values without that field, such as a nil pointer. For those, the result is an address outside the value.
func (o *Once[T, R]) fieldOrSpare(v *T) (field *Receipts) {
	defer func() {
		if recover() != nil || field == nil {
			field = new(Receipts)
		}
	}()
	return o.field(v)
}

package placement

// Each transition below takes an effective entry (see Entry.Seen) and returns the next entry and a
// verdict. Unless the verdict is Done, the entry is returned unchanged.

// Choice is a [Strategy]'s decision for one identity.
type Choice struct {
	// Owner is the chosen incarnation, or zero if no member is eligible.
	Owner Incarnation
	// Reason records why it was chosen.
	Reason Reason
}

// Place assigns an owner to an absent identity. The verdict is Already for a Pending or Settled
// entry, and Unsettled for a Tombstone. choose is called only if an owner is needed. If settle is
// true, the entry becomes Settled without waiting for the owner's confirmation.
func (e Entry) Place(epoch Epoch, settle bool, choose func() Choice) (Entry, Verdict) {
	switch e.Phase {
	case Pending, Settled:
		return e, Already
	case Tombstone:
		return e, Unsettled
	}
	c := choose()
	if c.Owner == 0 {
		return e, NoEligibleMember
	}
	phase := Pending
	if settle {
		phase = Settled
	}
	return Entry{Phase: phase, Owner: c.Owner, Epoch: epoch, Reason: c.Reason}, Done
}

// Confirm settles the Pending entry that owner holds under epoch. If the entry is already Settled,
// the verdict is Already.
func (e Entry) Confirm(owner Incarnation, epoch Epoch) (Entry, Verdict) {
	if v := e.checkOwner(owner, epoch); v != Done {
		return e, v
	}
	if e.Phase == Settled {
		return e, Already
	}
	e.Phase = Settled
	return e, Done
}

// Release removes the entry that owner holds under epoch, at log index at. A Settled entry becomes
// a Tombstone, and a Pending entry becomes Absent.
func (e Entry) Release(owner Incarnation, epoch Epoch, at uint64) (Entry, Verdict) {
	if v := e.checkOwner(owner, epoch); v != Done {
		return e, v
	}
	if e.Phase == Pending {
		return Entry{}, Done
	}
	return Entry{Phase: Tombstone, Removed: at}, Done
}

// Fail ends the Pending attempt with epoch failed, and offers the identity to the next candidate
// under epoch next. The new epoch fences off a late Confirm of the failed attempt. attempts is the
// number of candidates that the kind allows. If they are exhausted, or choose finds no member, the
// identity becomes Absent and the verdict is still Done. choose receives the attempt number.
//
// ineligible indicates that the owner did not try, because it is no longer a candidate. That does
// not count as a failure. The attempts restart from zero, because the position in the ranking is
// lost.
func (e Entry) Fail(failed, next Epoch, attempts int, ineligible bool, choose func(attempt uint8) Choice) (Entry, Verdict) {
	switch {
	case e.Phase == Tombstone:
		return e, Unsettled
	case e.Phase == Absent:
		return e, NotPlaced
	case e.Epoch != failed:
		return e, EpochMismatch
	case e.Phase == Settled:
		return e, Already
	}
	attempt := e.Attempt + 1
	if ineligible {
		attempt = 0
	}
	if int(attempt) >= min(attempts, AttemptsMax) {
		return Entry{}, Done
	}
	c := choose(attempt)
	if c.Owner == 0 {
		return Entry{}, Done
	}
	return Entry{Phase: Pending, Owner: c.Owner, Epoch: next, Attempt: attempt, Reason: c.Reason}, Done
}

// Evict asks the owner of a Settled entry to stop the activation and release it. It removes a
// Pending entry immediately, because no reader has been sent to its owner. A non-zero epoch makes
// the eviction conditional on that epoch.
func (e Entry) Evict(epoch Epoch) (Entry, Verdict) {
	switch {
	case e.Phase == Tombstone:
		return e, Unsettled
	case e.Phase == Absent:
		return e, NotPlaced
	case epoch != 0 && e.Epoch != epoch:
		return e, EpochMismatch
	case e.Phase == Pending:
		return Entry{}, Done
	case e.Draining:
		return e, Already
	}
	e.Draining = true
	return e, Done
}

// checkOwner returns Done if owner holds the entry under epoch, and otherwise the verdict for the
// rejection.
func (e Entry) checkOwner(owner Incarnation, epoch Epoch) Verdict {
	switch {
	case e.Phase == Tombstone:
		return Unsettled
	case e.Phase == Absent:
		return NotPlaced
	case e.Epoch != epoch:
		return EpochMismatch
	case e.Owner != owner:
		return NotOwner
	}
	return Done
}

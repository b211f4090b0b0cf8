package faulttable_test

// verb is what a statement does.
type verb uint8

const (
	none verb = iota
	selects
	claims
	claimsAndLoads
	erases // creates the row, even if it exists
	checks // an update's conditions, and changes nothing
	updates
)

var verbNames = []string{selects: "SELECT", claims: "claim", claimsAndLoads: "claim", erases: "INSERT", checks: "check", updates: "UPDATE"}

type statement struct {
	verb                                verb
	sender                              code
	value                               list
	epoch, version                      uint8
	checksEpoch, checksVersion, inserts bool
}

func (s statement) unchecked() statement {
	s.verb, s.checksEpoch, s.checksVersion = updates, false, false
	return s
}

// outcome is what the sender of a statement learns.
type outcome uint8

const (
	pending outcome = iota
	matched
	rejected
	broken // the connection
)

// execute is the database. A transaction is one statement here, and takes no row lock.
func (w *system) execute(s statement) (outcome, record) {
	switch s.verb {
	case erases:
		w.row = record{epoch: s.epoch, exists: true}
	case selects, claims, claimsAndLoads:
		return w.executeLoad(s)
	case checks, updates:
		return w.executeUpdate(s), record{}
	}
	return matched, w.row
}

func (w *system) executeLoad(s statement) (outcome, record) {
	row := &w.row
	switch {
	case row.epoch > s.epoch && !w.has(claimLowersEpoch, s.sender):
		return rejected, *row
	case s.verb == selects, !row.exists && w.has(noClaimOfNewKey, s.sender):
		return matched, *row
	case row.epoch == s.epoch && w.has(strictClaim, s.sender):
		return matched, record{}
	}
	row.epoch, row.exists = s.epoch, true
	if w.has(resetsVersion, s.sender) {
		row.version = 0
	}
	return matched, *row
}

func (w *system) executeUpdate(s statement) outcome {
	row := &w.row
	stale := row.epoch != s.epoch
	if s.inserts || w.has(noClaim, everywhere) {
		stale = row.epoch > s.epoch // it may not have claimed, so it stores its epoch with the write
	}
	conflict := row.version != s.version || (s.inserts && row.exists)
	missing := !row.exists && !s.inserts
	if missing || (s.checksEpoch && stale) || (s.checksVersion && conflict) {
		return rejected
	}
	if s.verb == updates {
		if s.checksEpoch || !row.exists {
			row.epoch = s.epoch
		}
		row.list, row.exists = s.value, true
		row.version++
	}
	return matched
}

// deliver lets a task's statement reach the database. The task sees the response in the next run.
func (w *system) deliver(t *task) { t.outcome, t.response = w.execute(t.sent) }

// disconnect gives a task an error.
func (w *system) disconnect(t *task) { t.outcome, t.response = broken, record{} }

// abandon is like disconnect, but the statement stays in flight.
func (w *system) abandon(t *task) {
	changesNothing := t.sent.verb == selects || t.sent.verb == checks
	if !w.has(transactions, everywhere) && !changesNothing {
		w.orphan = t.sent
	}
	w.disconnect(t)
}

func (w *system) deliverOrphan() {
	w.execute(w.orphan)
	w.orphan = statement{}
}

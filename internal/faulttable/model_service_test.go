package faulttable_test

import "slices"

// step is what a task does next.
type step uint8

const (
	queued step = iota // in berth's router
	entering
	loading
	working
	saving
	done
)

// A task is a request or a hook. Between two statements it runs without interruption.
type task struct {
	kind            code
	step            step
	instance, epoch uint8
	item            set // what a write adds
	required        set // what a read must show

	sent     statement
	outcome  outcome
	response record
	heldBy   *trap // it holds the statement, or its response

	base      record // what it has loaded so far, or the copy that it saves
	loadsSent uint8

	locked, resent, repeated, responded bool
}

func (t *task) awaitsDatabase() bool { return t.sent.verb != none && t.outcome == pending }

func (t *task) canProceed() bool { return t.step != done && t.heldBy == nil && !t.awaitsDatabase() }

// path returns the code with which the task saves.
func (t *task) path() code {
	switch {
	case t.kind != write:
		return t.kind
	case t.base.items == 0:
		return firstWrite
	}
	return laterWrite
}

// advance is the service. It takes one step of a task, or returns false if the task must wait.
func (w *system) advance(t *task) bool {
	if t.outcome == broken && w.has(resends, t.kind) && !t.resent {
		t.outcome, t.resent = pending, true
		return true
	}
	sent, outcome, response := t.sent, t.outcome, t.response
	t.sent, t.outcome, t.response = statement{}, pending, record{}
	switch t.step {
	case queued:
		return w.admit(t)
	case entering:
		return w.enter(t)
	case loading:
		w.load(t, sent.verb, outcome, response)
	case working:
		return w.work(t)
	case saving:
		w.handleSave(t, sent, outcome)
	}
	return true
}

func (w *system) admit(t *task) bool {
	if w.moving || w.ownerRuns(hook) {
		return false
	}
	t.instance, t.epoch, t.step = w.owner, w.epoch, entering
	if in := &w.instances[t.instance]; t.kind == read && in.hasCache {
		w.succeed(t, in.cache)
	}
	return true
}

// lock reports whether the task may continue. It keeps the lock until it is done.
func (w *system) lock(t *task) bool {
	if t.locked || w.has(noLock, t.kind) {
		return true
	}
	t.locked = !slices.ContainsFunc(w.running(), func(other task) bool { return other.locked && other.instance == t.instance })
	return t.locked
}

// enter looks up the copy.
func (w *system) enter(t *task) bool {
	if !w.has(lockAfterLoad, t.kind) && !w.lock(t) {
		return false
	}
	in := &w.instances[t.instance]
	isCurrent := in.copy.epoch >= t.epoch || w.has(anyCopy, t.kind)
	switch {
	case t.epoch <= in.failedEpoch:
		t.step = done
	case in.hasCopy && isCurrent, t.kind == deactivate:
		t.step = working
	default:
		t.step = loading
		if w.has(placeholder, t.kind) {
			in.copy, in.hasCopy = record{epoch: t.epoch}, true
		}
	}
	return true
}

// nextLoadVerb returns none after the load's last statement.
func (w *system) nextLoadVerb(t *task) verb {
	verbs := make([]verb, 0, 6)
	switch {
	case w.has(createErases, t.kind) && t.loadsSent == 1 && t.base.exists:
		t.loadsSent++ // the SELECT has found the row
		fallthrough
	case w.has(createErases, t.kind):
		verbs = append(verbs, selects, erases)
	}
	switch {
	case w.has(noClaim, t.kind):
		verbs = append(verbs, selects)
	case w.has(claimAfterLoad, t.kind):
		verbs = append(verbs, selects, claims)
	case w.has(twoStatements, t.kind):
		verbs = append(verbs, claims, selects)
	default:
		verbs = append(verbs, claimsAndLoads)
	}
	savesRow := w.has(loadSaves, t.kind) || w.has(loadSavesUnchecked, t.kind)
	if savesRow && t.base.exists {
		verbs = append(verbs, updates)
	}
	t.loadsSent++
	return append(verbs, none)[t.loadsSent-1]
}

// load handles the response to a statement of the load, if there was one, and sends the next.
func (w *system) load(t *task, last verb, outcome outcome, response record) {
	ignoresRejection := w.has(claimIgnored, t.kind) || w.has(adoptsEpoch, t.kind)
	if outcome == broken || (outcome == rejected && !ignoresRejection) {
		w.failLoad(t, outcome)
		return
	}
	if last == selects || last == claimsAndLoads {
		t.base = response
	}
	switch next := w.nextLoadVerb(t); next {
	case none:
		if t.base.epoch < t.epoch || !w.has(adoptsEpoch, t.kind) {
			t.base.epoch = t.epoch
		}
		in := &w.instances[t.instance]
		in.copy, in.hasCopy = t.base, true
		t.base, t.loadsSent, t.step = record{}, 0, working
	case updates:
		t.sent = statement{verb: updates, sender: t.kind, value: t.base.list, epoch: t.epoch, checksEpoch: w.has(loadSaves, t.kind)}
		t.base.version++
	default:
		t.sent = statement{verb: next, sender: t.kind, epoch: t.epoch}
	}
}

func (w *system) failLoad(t *task, outcome outcome) {
	in := &w.instances[t.instance]
	t.base, t.loadsSent, t.step = record{}, 0, working
	switch {
	case outcome == broken && w.has(emptyOnError, t.kind):
		in.copy, in.hasCopy = record{epoch: t.epoch}, true
	case outcome == broken && w.has(oldOnError, t.kind) && in.copy.epoch > 0:
		in.copy.epoch, in.hasCopy = t.epoch, true
	default:
		in.hasCopy = in.hasCopy && !w.has(placeholder, t.kind)
		t.step = done
	}
}

// work responds from the copy, or starts to save it.
func (w *system) work(t *task) bool {
	if !w.lock(t) {
		return false
	}
	in := &w.instances[t.instance]
	t.base = in.copy
	hasAny := func(traits ...trait) bool {
		return slices.ContainsFunc(traits, func(x trait) bool { return w.has(x, t.path()) })
	}
	hasNothingToSave := t.kind == deactivate && !in.hasCopy
	savesCopy := hasAny(saves, savesNoEpoch, savesNoVersion, savesUnchecked) && !hasNothingToSave
	if t.kind != write && !savesCopy {
		w.succeed(t, in.copy.list)
		return true
	}
	t.step = saving
	t.sent = statement{
		verb: updates, sender: t.kind, value: t.base.plus(t.item), epoch: max(t.epoch, t.base.epoch), version: t.base.version,
		checksEpoch:   !hasAny(noCheck, noEpoch, savesUnchecked, savesNoEpoch),
		checksVersion: !hasAny(noCheck, noVersion, savesUnchecked, savesNoVersion),
		inserts:       !t.base.exists && (w.has(noClaim, everywhere) || w.has(noClaimOfNewKey, everywhere)),
	}
	if hasAny(checkApart) {
		t.sent.verb = checks
	}
	if hasAny(ackEarly) {
		w.acknowledged |= t.item
		t.responded = true
	}
	return true
}

// handleSave handles the outcome of a write, or of a save in a read or a hook.
func (w *system) handleSave(t *task, sent statement, outcome outcome) {
	onError := func(x trait) bool { return outcome == broken && w.has(x, t.path()) }
	onRejection := func(x trait) bool { return outcome == rejected && w.has(x, t.path()) }
	repeats := onError(reloadsOnError) || onRejection(reloadsOnRejection)
	in := &w.instances[t.instance]
	switch {
	case sent.verb == checks && outcome == matched, onError(retriesUnchecked):
		t.sent = sent.unchecked()
	case outcome == matched, onError(errorIgnored), onRejection(rejectionIgnored):
		in.copy.list, in.copy.version, in.copy.exists = sent.value, t.base.version+1, true
		w.succeed(t, sent.value)
	case onError(keepsOnError):
		t.step = done
	case repeats && !t.repeated:
		in.hasCopy = false
		t.base, t.repeated, t.step = record{}, true, loading
	default:
		in.hasCopy, t.step = false, done
		if w.has(releases, t.kind) && t.epoch == w.epoch {
			w.moving, w.target = true, w.owner
		}
		if w.has(endsEpoch, t.kind) {
			in.failedEpoch = t.epoch
		}
	}
}

func (w *system) succeed(t *task, value list) {
	in := &w.instances[t.instance]
	t.step, t.responded = done, true
	switch t.kind {
	case write:
		w.acknowledged |= t.item
		in.cache, in.hasCache = list{}, false
	case read:
		w.judge(t, value)
		if w.has(responseCache, read) {
			in.cache, in.hasCache = value, true
		}
	case deactivate:
		in.copy, in.hasCopy = record{}, false
	}
}

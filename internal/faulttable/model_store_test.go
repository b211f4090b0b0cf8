package faulttable_test

import "maps"

// code is a set of the paths through a service's code.
type code uint8

const (
	firstWrite code = 1 << iota // of a key
	laterWrite
	read
	activate
	deactivate

	write      = firstWrite | laterWrite
	hook       = activate | deactivate
	everywhere = write | read | hook
)

var codeNames = map[code]string{
	firstWrite: "a first write", laterWrite: "a later write", write: "a write", read: "a read",
	activate: "activate", deactivate: "deactivate", hook: "a hook",
}

// A trait is one choice of the programmer of a store.
type trait uint8

const (
	// The correct stores have any combination of these.
	twoStatements trait = iota // a claim, and then a SELECT
	hooks                      // activate loads, and deactivate drops the copy
	transactions               // a broken connection rolls back a statement that is still in flight

	// The table of deviations describes these.
	noLock
	lockAfterLoad
	claimAfterLoad
	noClaim
	noClaimOfNewKey
	claimLowersEpoch
	strictClaim
	claimIgnored
	adoptsEpoch
	resetsVersion
	createErases
	loadSaves
	anyCopy
	placeholder
	emptyOnError
	oldOnError
	responseCache
	noEpoch
	noVersion
	noCheck
	checkApart
	saves
	savesNoEpoch
	savesNoVersion
	savesUnchecked
	ackEarly
	rejectionIgnored
	errorIgnored
	keepsOnError
	retriesUnchecked
	reloadsOnError
	reloadsOnRejection
	resends

	// Together, these two replace the version, as in sqlstate.
	releases  // a failed write stops the activation
	endsEpoch // it also fails the requests that already wait

	// Only a known bug has this one. It is two deviations.
	loadSavesUnchecked

	traitCount
)

var (
	inAll         = []code{everywhere}
	inWrites      = []code{write}
	inEitherWrite = []code{write, firstWrite, laterWrite}
	inRequests    = []code{everywhere, write, read}
	inLoads       = []code{everywhere, write, read, activate}
	inSaves       = []code{read, deactivate}
)

// deviations has the ways to break the rules of docs/fencing.md, each with the code that may do so.
var deviations = []struct {
	trait
	text  string
	where []code
}{
	// Rule 1.
	{noLock, "takes no lock", []code{everywhere, write, read, hook}},
	{lockAfterLoad, "takes the lock after the load", inRequests},
	// Rule 2.
	{claimAfterLoad, "claims after the load", inAll},
	{noClaim, "does not claim", inLoads},
	{noClaimOfNewKey, "claims only a row that exists", inRequests},
	{claimLowersEpoch, "lowers the epoch in a claim", inAll},
	{strictClaim, "takes an equal epoch for a new key", inAll},
	{claimIgnored, "ignores a rejected claim", inAll},
	{adoptsEpoch, "uses the epoch of the row", inAll},
	{resetsVersion, "resets the version in a claim", inAll},
	{createErases, "overwrites a row when it creates one", inAll},
	{loadSaves, "saves what it has loaded", inAll},
	{anyCopy, "uses a copy of any epoch", inLoads},
	{placeholder, "has an empty copy during the load", inAll},
	{emptyOnError, "takes a failed load for a new key", inLoads},
	{oldOnError, "uses its old copy after a failed load", inLoads},
	{responseCache, "caches a response until the next write", inAll},
	// Rule 3.
	{noEpoch, "checks no epoch", inEitherWrite},
	{noVersion, "checks no version", inEitherWrite},
	{noCheck, "checks nothing", inEitherWrite},
	{checkApart, "checks in a statement of its own", inWrites},
	{saves, "saves its copy", inSaves},
	{savesNoEpoch, "saves without the epoch", inSaves},
	{savesNoVersion, "saves without the version", inSaves},
	{savesUnchecked, "saves without a check", inSaves},
	// Rule 4.
	{ackEarly, "acknowledges before the commit", inWrites},
	{rejectionIgnored, "ignores a rejection", inEitherWrite},
	{errorIgnored, "ignores an error", inEitherWrite},
	// Rule 5.
	{keepsOnError, "keeps its copy after an error", inEitherWrite},
	{retriesUnchecked, "retries without a check", inEitherWrite},
	{reloadsOnError, "repeats the change after an error", inEitherWrite},
	{reloadsOnRejection, "repeats the change after a rejection", inWrites},
	{resends, "resends a statement", inAll},
}

// A store has, for each trait, the code that has it. The zero value follows the manual's sample.
type store [traitCount]code

func (s *store) has(t trait, in code) bool { return s[t]&in != 0 }

func (s store) with(t trait, in code) store {
	s[t] |= in
	return s
}

// correctStores returns the stores that follow all rules, by name.
func correctStores() map[string]store {
	stores := map[string]store{"a store": {}}
	for t, text := range []string{twoStatements: ", two statements", hooks: ", hooks", transactions: ", transactions"} {
		for name, s := range maps.Clone(stores) {
			stores[name+text] = s.with(trait(t), everywhere)
		}
	}
	return stores
}

// unversioned is correct too, but has no deviants.
var unversioned = store{twoStatements: everywhere, noVersion: write, releases: write, endsEpoch: write}

// deviant is a correct store with one deviation.
type deviant struct {
	store
	base, deviation string
}

func deviants() (all []deviant) {
	for name, base := range correctStores() {
		for _, d := range deviations {
			for _, in := range d.where {
				if in&^hook == 0 && !base.has(hooks, everywhere) {
					continue
				}
				text := d.text
				if in != d.where[0] || in == read {
					text += " in " + codeNames[in]
				}
				all = append(all, deviant{base.with(d.trait, in), name, text})
			}
		}
	}
	return all
}

package history

import (
	"cmp"
	"errors"
	"time"
)

// RecoveryLimit is how soon after the cause of a failure has ended berth must serve each identity
// again, apart from the time that its loading takes.
const RecoveryLimit = 15 * time.Second

// Recovery marks the time from which nothing keeps some identities from being served. Each of them
// must have an accepted [Write] within [RecoveryLimit] plus Loading.
type Recovery struct {
	// After describes what happened at that time, for a human reader.
	After string `json:"after"`
	// Identities lists the identities. It omits those that are at fault, which may stay blocked.
	Identities []string `json:"identities"`
	// Loading is how many nanoseconds the application needs to load all of them.
	Loading int64 `json:"loading_ns,omitempty"`
}

func (r *Recovery) validate() error {
	if r.Loading < 0 {
		return errors.New("the loading time must not be negative")
	}
	return cmp.Or(checkRequired("after", r.After), checkList("identities", r.Identities))
}

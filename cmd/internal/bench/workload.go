package bench

import (
	"context"
	"crypto/rand"
	"strings"
	"time"

	"github.com/berth/berth/lookupclient"
)

// Kind is the kind of all identities that a workload places. A cluster retains every kind that a
// member has ever hosted, so all runs share this one and differ in the prefix of their keys.
const Kind = "berth-bench"

// Workload is a [Target] that needs state in the cluster.
type Workload interface {
	Target
	// Setup creates what the calls need. If ctx is canceled, it finishes the request in flight
	// first, so that Cleanup knows the outcome.
	Setup(ctx context.Context) error
	// Cleanup removes what Setup and the calls created or may have created. Call it once, after all
	// calls have returned, even if Setup failed. ctx must have a deadline. The error describes what
	// may remain in the cluster.
	Cleanup(ctx context.Context) error
}

// Env is what every workload needs.
type Env struct {
	Client *lookupclient.Client
	// RunID starts the name of everything that the run creates. See [NewRunID].
	RunID string
	// Timeout bounds each request of Setup.
	Timeout time.Duration
	// Now replaces the clock of members and sessions, in tests.
	Now func() time.Duration
}

// NewRunID returns a name with 60 random bits. All have the same length, so none is a prefix of
// another.
func NewRunID() string { return Kind + "-" + strings.ToLower(rand.Text()[:12]) }

// prefix starts the run's keys, lock names and member names.
func (e Env) prefix() string { return e.RunID + "-" }

// failures returns the result of a call with one operation.
func failures(err error) []error {
	if err == nil {
		return nil
	}
	return []error{err}
}

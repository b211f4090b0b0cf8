package incident

import (
	"context"
	"strconv"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// JobKind is the kind of the jobs.
const JobKind = "job"

const (
	// writeInterval is the time between two writes of a job.
	writeInterval = time.Second
	// placeInterval is the time between two calls for a job that is not always on.
	placeInterval = 500 * time.Millisecond
	// onDemandMax limits the jobs that are not always on. They are a quarter of all jobs.
	onDemandMax = 4
)

// culprit is the job that is at fault; see [Incident.Culprit].
var culprit = placement.Identity{Kind: JobKind, Key: "culprit"}

// jobs returns the first n jobs.
func jobs(n int) []placement.Identity {
	list := make([]placement.Identity, n)
	for i := range list {
		list[i] = placement.Identity{Kind: JobKind, Key: strconv.Itoa(i + 1)}
	}
	return list
}

// Database is what jobs depend on. [Stage] implements it, and [Remote] in another process.
type Database interface {
	// Load loads a job on a member.
	Load(ctx context.Context, member, job string) error
	// Write writes on behalf of a job's activation.
	Write(ctx context.Context, member, job string, epoch uint64) error
}

// Host returns the callbacks with which a member hosts [JobKind]. A job crashes if a write fails.
func Host(member string, db Database) lookupclient.Kind {
	return lookupclient.Kind{
		Activate: func(ctx context.Context, a *lookupclient.Activation) error {
			return db.Load(ctx, member, a.Identity.String())
		},
		Run: func(a *lookupclient.Activation) {
			for ctx := a.Context(); a.Check() == nil; ctxtime.Wait(ctx, writeInterval) {
				if err := db.Write(ctx, member, a.Identity.String(), uint64(a.Epoch)); err != nil {
					a.Fail(err)
					return
				}
			}
		},
	}
}

// demand places a job again and again until ctx is done, like the callers of an ordinary identity.
func demand(ctx context.Context, c *lookupclient.Client, job placement.Identity) {
	for ; ctx.Err() == nil; ctxtime.Wait(ctx, placeInterval) {
		_, _, _ = c.Place(ctx, job) // the job's writes show the outcome
	}
}

// keep makes jobs always on. It retries until the cluster keeps all of them, or ctx is done.
func keep(ctx context.Context, c *lookupclient.Client, list []placement.Identity) {
	for ; ctx.Err() == nil; ctxtime.Wait(ctx, placeInterval) {
		results, err := c.PlaceAllWith(ctx, list, lookupclient.PlaceOptions{Keep: true})
		if err != nil {
			continue
		}
		var left []placement.Identity
		for i, r := range results {
			if r.Err != nil {
				left = append(left, list[i])
			}
		}
		list = left
		if len(list) == 0 {
			return
		}
	}
}

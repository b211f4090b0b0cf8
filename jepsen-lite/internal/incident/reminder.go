package incident

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// ReminderKind is the kind of the reminders. A reminder writes only from its alarm callback, and no
// client places it after its first write. So the limit of a recovery bounds how late its alarm is.
const ReminderKind = "reminder"

// The prefixes of the reminders' keys.
const (
	residentPrefix = "resident-" // it stays active, even if its calls fail
	passivePrefix  = "passive-"  // it stops after each call, as a crash if that has failed
	deletedPrefix  = "deleted-"  // it stops, does not exist after its first write, and leaves its alarm
)

// reminders returns the reminders that must recover, and those that are deleted.
func (x Incident) reminders() (live, deleted []placement.Identity) {
	if !x.Reminders {
		return nil, nil
	}
	named := func(prefix string, n int) (list []placement.Identity) {
		for i := range n {
			list = append(list, placement.Identity{Kind: ReminderKind, Key: prefix + strconv.Itoa(i+1)})
		}
		return list
	}
	return append(named(residentPrefix, 3), named(passivePrefix, 3)...), named(deletedPrefix, 40)
}

// HostReminders returns the callbacks with which a member hosts [ReminderKind].
func HostReminders(member string, db Database) lookupclient.Kind {
	return lookupclient.Kind{
		Activate: Host(member, db).Activate,
		Run: func(a *lookupclient.Activation) {
			ctx := a.Context()
			for ctx.Err() == nil && a.WakeBy(ctx, time.Now().Add(writeInterval)) != nil {
				ctxtime.Wait(ctx, placeInterval)
			}
			<-ctx.Done()
		},
		Alarm: func(ctx context.Context, a *lookupclient.Activation) (time.Time, error) {
			err := db.Write(ctx, member, a.Identity.String(), uint64(a.Epoch))
			if !strings.HasPrefix(a.Identity.Key, residentPrefix) {
				a.Fail(err)
				a.Stop()
			}
			return time.Now().Add(writeInterval), err
		},
	}
}

// startReminder places a reminder until it has written, or ctx is done.
func (s *Stage) startReminder(ctx context.Context, c *lookupclient.Client, id placement.Identity) {
	for ; ctx.Err() == nil && !s.hasWritten(id.String()); ctxtime.Wait(ctx, 2*writeInterval) {
		_, _, _ = c.Place(ctx, id) // its write shows the outcome
	}
}

func (s *Stage) hasWritten(identity string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.epochs[identity] != 0
}

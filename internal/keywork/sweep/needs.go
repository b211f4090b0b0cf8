package sweep

import (
	"context"
	"fmt"
	"hash/maphash"
	"math"
	"slices"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// This file leaves out the keys that already have their alarms. To wake a key costs an activation and a claim of its
// row, so an automatic sweep that finds nothing wrong must wake nothing.

// Need is a key whose row may need an alarm.
type Need struct {
	Key string
	// At is the time of the earliest job, message or deadline that the scan has found, in Unix milliseconds. It is zero
	// if the scan has found none.
	At int64
	// IsUncertain indicates that the row may have earlier work, which only the key's activation can find.
	IsUncertain bool
}

// SomeTime is the [Need.At] of work whose time is unknown. Any alarm is early enough for it.
const SomeTime = math.MaxInt64

// ListAlarms calls visit for each alarm of a kind.
type ListAlarms func(ctx context.Context, visit func(key string, due time.Time)) error

// alarmFilter compares the pages of one sweep with the kind's alarms.
//
// It lists the alarms only once. If a listed alarm ends during the sweep, its owner has loaded the row, and has done all
// that a wake would do. If an alarm is set during the sweep, its key only gets a needless wake.
type alarmFilter struct {
	list    ListAlarms
	isQuick bool // uncertainty is no reason to wake a key

	seed maphash.Seed
	// dueMs has the alarms by the hash of their key, because a million long keys would take half a gigabyte. It is nil
	// until a page needs it.
	dueMs map[uint64]int64
}

// apply returns the needs that no alarm is known to cover.
func (f *alarmFilter) apply(ctx context.Context, needs []Need) ([]Need, error) {
	if f.dueMs == nil && slices.ContainsFunc(needs, func(n Need) bool { return n.At != 0 }) {
		seed, dueMs := maphash.MakeSeed(), map[uint64]int64{}
		err := f.list(ctx, func(key string, due time.Time) { dueMs[maphash.String(seed, key)] = due.UnixMilli() })
		if err != nil {
			return nil, fmt.Errorf("list the alarms: %w", err)
		}
		f.seed, f.dueMs = seed, dueMs
	}
	return slices.DeleteFunc(needs, f.isCovered), nil
}

func (f *alarmFilter) isCovered(n Need) bool {
	if n.IsUncertain && !f.isQuick {
		return false
	}
	if n.At == 0 {
		return true
	}
	dueMs, hasAlarm := f.dueMs[maphash.String(f.seed, n.Key)]
	// An owner sets the alarm for an overdue job a few seconds ahead, and a wake would set it no earlier.
	return hasAlarm && dueMs <= jobrow.AlarmTime(n.At).UnixMilli()
}

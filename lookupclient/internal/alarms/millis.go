package alarms

import (
	"fmt"
	"time"

	"github.com/berth/berth/placement"
)

// Millis returns t in Unix milliseconds. It rounds up, so that t has passed at the alarm. It returns an
// error if the cluster would reject an alarm at t.
func Millis(t time.Time) (int64, error) {
	atMs := t.Add(time.Millisecond - 1).UnixMilli()
	if time.UnixMilli(atMs).Sub(t).Abs() >= time.Millisecond {
		return 0, fmt.Errorf("invalid time %v: it overflows Unix milliseconds", t)
	}
	return atMs, placement.ValidateAlarmTime(atMs, time.Now().UnixMilli())
}

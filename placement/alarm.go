package placement

import "fmt"

const (
	// alarmTimeMinMs is the start of the year 2000. A time in seconds by mistake is below it.
	alarmTimeMinMs = 946_684_800_000
	// alarmAheadMaxMs is 100 years. A time in microseconds by mistake is further ahead.
	alarmAheadMaxMs = 36_525 * 24 * 3600 * 1000
)

// ValidateAlarmTime returns an error if an alarm's time is before the year 2000, or more than 100
// years after now. Both times are in Unix milliseconds.
func ValidateAlarmTime(atMs, nowMs int64) error {
	if atMs < alarmTimeMinMs {
		return fmt.Errorf("alarm time %d (Unix milliseconds) is before the year 2000", atMs)
	}
	if atMs > nowMs+alarmAheadMaxMs {
		return fmt.Errorf("alarm time %d (Unix milliseconds) is more than 100 years ahead", atMs)
	}
	return nil
}

package history

import "strings"

// TimerKind is the kind of the identities that set alarms. The [Write.Value] of a timer is a decimal
// number: its deadline in Unix milliseconds, or [TimerDone].
const TimerKind = "timer"

// TimerDone is what the alarm callback writes when a timer's last deadline has passed.
const TimerDone = 1

// IsTimer reports whether an identity, written as kind/key, is a timer.
func IsTimer(identity string) bool { return strings.HasPrefix(identity, TimerKind+"/") }

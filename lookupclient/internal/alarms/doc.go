// Package alarms has a member's bookkeeping for alarms: the callbacks that are running, and the
// reports that wait for the leader.
//
// Only the result of a callback postpones an alarm. Two rules keep that from losing a deadline:
//
//   - W1: The result includes the time of each set that overlaps the callback.
//   - W2: A set is skipped only if the alarm is known to be no later: from a set or a result since the
//     last callback began, or from the confirmation if none has begun.
package alarms

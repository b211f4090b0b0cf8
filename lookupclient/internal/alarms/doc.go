// Package alarms has a member's bookkeeping for alarms: the callbacks that are running, and the
// reports that wait for the leader.
//
// Only the result of a callback postpones an alarm. Two rules keep that from losing a deadline:
//
//   - W1: The result includes the time of each set that overlaps the callback.
//   - W2: A set is skipped only if one that is no later has succeeded since the last callback began.
package alarms

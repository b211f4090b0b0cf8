// Package incident stages failures of an application, to test how berth recovers from them. The
// simulator and the runner share it.
//
// The application's identities are jobs. Most are always on, and a client keeps placing the others.
// A job loads from a [Database] when it is activated, and then writes to it every second.
//
// An [Incident] holds the parameters of one failure, and [Draw] derives them from a seed. A [Stage]
// is the database, and also the supervisor that kills and restarts the members. When the cause of
// the failure has ended, it records a [history.Recovery]. The checker "recovery" then requires a
// write from each job in time, and from the alarm of each reminder ([ReminderKind]).
package incident

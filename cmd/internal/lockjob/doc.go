// Package lockjob runs a command only while a lock is held, for berth lock run. A [Runner] tracks
// the command and all its descendants, forwards signals, suspends the job together with berth, and
// stops it before the lock is released.
//
// On Linux, berth becomes a child subreaper, so every process of the job stays its descendant. A
// process group would not be enough: a program can leave its group, and the terminal sends Ctrl-C
// and Ctrl-Z only to its foreground group.
package lockjob

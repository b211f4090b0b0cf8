// Package proctree tracks a command and all its descendants, so that berth lock run and berth agent
// can stop every one of them. A [Tree] is not safe for concurrent use, and a process can have only
// one at a time.
//
// On Linux, berth becomes a child subreaper, so every process of the tree stays its descendant. A
// process group would not be enough: a program can leave its group, and the terminal sends Ctrl-C
// and Ctrl-Z only to its foreground group. A guard process between berth and the command kills the
// tree if berth itself is killed.
package proctree

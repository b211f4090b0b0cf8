// Package nemesis plans the faults of a run from a seed and injects them.
//
// [Plan] is a pure function: the same menu of faults, seed and duration always yield the same
// steps. A step names its target by role, such as "kill the leader", so it means the same in every
// run. [Begin] resolves the role to a process, injects the fault through a [World], and returns a
// function that heals it. Once every step has ended, no fault remains.
package nemesis

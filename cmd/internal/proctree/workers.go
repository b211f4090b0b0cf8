package proctree

import (
	"os"
	"slices"
)

// WorkerSearch finds the descendants of this process that accept connections. It is independent of
// any [Tree], so another goroutine may use it.
type WorkerSearch struct {
	candidates []Process // parents before their children
	acceptors  []Process
}

// NewWorkerSearch returns a search among the processes that run now.
func NewWorkerSearch() *WorkerSearch { return &WorkerSearch{candidates: descendants()} }

// MayFindSeveral returns false for a single process, also below wrappers.
func (s *WorkerSearch) MayFindSeveral() bool { return len(withoutParents(s.candidates)) > 1 }

// Add records the processes that have accepted some connections, given the inodes of their sockets.
// A helper that was forked since has the socket too, so only its first holder counts.
func (s *WorkerSearch) Add(accepted []uint32) {
	unclaimed := map[uint64]bool{}
	for _, inode := range accepted {
		unclaimed[uint64(inode)] = true
	}
	for _, p := range s.candidates {
		for _, inode := range socketsOf(p.pid) {
			if unclaimed[inode] && !slices.Contains(s.acceptors, p) {
				s.acceptors = append(s.acceptors, p)
			}
			delete(unclaimed, inode)
		}
	}
}

// Workers returns the pids of the processes that have accepted a connection. It omits the parent of
// another, which may only pass connections on, as in Node.js.
func (s *WorkerSearch) Workers() []int { return PIDs(withoutParents(s.acceptors)) }

// withoutParents returns the processes of a list that have no child in it.
func withoutParents(list []Process) []Process {
	isParent := map[int]bool{}
	for _, p := range list {
		isParent[p.parent] = true
	}
	return slices.DeleteFunc(slices.Clone(list), func(p Process) bool { return isParent[p.pid] })
}

// descendants returns those of this process, parents before their children.
func descendants() []Process {
	children := map[int][]Process{}
	for _, p := range listProcesses() {
		children[p.parent] = append(children[p.parent], p)
	}
	found := children[os.Getpid()]
	delete(children, os.Getpid())
	for i := 0; i < len(found); i++ {
		found = append(found, children[found[i].pid]...)
		delete(children, found[i].pid) // a pid that is reused during the listing could close a cycle
	}
	return found
}

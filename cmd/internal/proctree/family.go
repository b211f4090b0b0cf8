package proctree

import "slices"

// Children returns the processes in list whose parent is one of parents.
func Children(list []Process, parents ...Process) []Process {
	pids := PIDs(parents)
	return slices.DeleteFunc(slices.Clone(list), func(p Process) bool { return !slices.Contains(pids, p.parent) })
}

// Outside returns the processes in list that are neither one of ancestors nor a descendant of one.
func Outside(list, ancestors []Process) []Process {
	rest := slices.Clone(list)
	for len(ancestors) > 0 {
		pids := PIDs(ancestors)
		rest = slices.DeleteFunc(rest, func(p Process) bool { return slices.Contains(pids, p.pid) })
		ancestors = Children(rest, ancestors...)
	}
	return rest
}

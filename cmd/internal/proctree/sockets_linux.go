package proctree

import (
	"fmt"
	"net"
	"slices"

	"github.com/prometheus/procfs"
)

// Servers returns the pids of the processes that listen at a local address, or have accepted a
// connection there. It omits the parent of another such process, which only manages its workers,
// and the processes that /proc hides. It is safe for concurrent use.
func Servers(address net.Addr) []int {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return nil
	}
	sockets := socketsAt(fs, address)
	var pids, parents []int
	for _, p := range listProcesses() {
		proc, err := fs.Proc(p.pid)
		if err != nil {
			continue
		}
		files, _ := proc.FileDescriptorTargets()
		if slices.ContainsFunc(files, func(file string) bool { return sockets[file] }) {
			pids = append(pids, p.pid)
			parents = append(parents, p.parent)
		}
	}
	return slices.DeleteFunc(pids, func(pid int) bool { return slices.Contains(parents, pid) })
}

// socketsAt returns the sockets with a local address, by their names in /proc/PID/fd.
func socketsAt(fs procfs.FS, address net.Addr) map[string]bool {
	sockets := map[string]bool{}
	add := func(inode uint64) { sockets[fmt.Sprintf("socket:[%d]", inode)] = true }
	switch address := address.(type) {
	case *net.TCPAddr:
		//lint:ignore SA1019 netlink is faster, but this runs once.
		v4, _ := fs.NetTCP()
		//lint:ignore SA1019 netlink is faster, but this runs once.
		v6, _ := fs.NetTCP6()
		for _, s := range append(v4, v6...) {
			matchesIP := s.LocalAddr.IsUnspecified() || s.LocalAddr.Equal(address.IP)
			if matchesIP && s.LocalPort == uint64(address.Port) {
				add(s.Inode)
			}
		}
	case *net.UnixAddr:
		if table, err := fs.NetUNIX(); err == nil {
			for _, s := range table.Rows {
				if s.Path == address.Name {
					add(s.Inode)
				}
			}
		}
	}
	return sockets
}

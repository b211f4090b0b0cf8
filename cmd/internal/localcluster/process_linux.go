package localcluster

import (
	"strconv"

	"github.com/prometheus/procfs"
)

// startTime returns the start time of a process, or the empty string if it has exited.
func startTime(pid int) string {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return ""
	}
	stat, err := p.Stat()
	if err != nil || stat.State == "Z" {
		return ""
	}
	return strconv.FormatUint(stat.Starttime, 10)
}

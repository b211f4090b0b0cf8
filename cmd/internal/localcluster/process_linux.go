package localcluster

import (
	"fmt"
	"os"
	"strings"
)

// startTime returns the start time of a process from /proc, or the empty string if it has exited.
func startTime(pid int) string {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return ""
	}
	// The name, in parentheses, may contain anything; the start time is field 22, the twentieth
	// after it.
	_, rest, _ := strings.Cut(string(b[:]), ") ")
	fields := strings.Fields(rest)
	if len(fields) < 20 || fields[0] == "Z" {
		return ""
	}
	return fields[19]
}

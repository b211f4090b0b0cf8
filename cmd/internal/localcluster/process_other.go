//go:build !linux

package localcluster

// startTime returns the empty string. Outside Linux, a process is identified only by its pid.
func startTime(int) string { return "" }

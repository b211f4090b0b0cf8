//go:build !linux

package connpool

// acknowledge does nothing, because the agent runs a service only on Linux.
func acknowledge(uintptr) {}

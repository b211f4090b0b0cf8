//go:build !linux

package scratch

// InMemory returns "": tmpfs is only used on Linux.
func InMemory() string { return "" }

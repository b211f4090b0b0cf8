package servecmd

import "os"

// A heap floor is how much a process allocates between two garbage collections, at least. One with
// little state would otherwise collect many times a second under load.
const (
	serverHeapFloor = 64 << 20
	agentHeapFloor  = 8 << 20 // more makes it no faster
)

// reserveHeapFloor returns memory that the caller must keep alive and never touch. It counts as live
// heap for the collector's pacing, and is not resident. An operator who tunes the collector gets
// none.
func reserveHeapFloor(bytes int) []byte {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return nil
	}
	return make([]byte, bytes)
}

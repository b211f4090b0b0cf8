package servecmd

import "os"

// heapFloorBytes is how much a server allocates between two garbage collections, at least. A server
// with little state would otherwise collect many times a second under load.
const heapFloorBytes = 64 << 20

// reserveHeapFloor returns memory that the caller must keep alive and never touch. It counts as live
// heap for the collector's pacing, and is not resident. An operator who tunes the collector gets
// none.
func reserveHeapFloor() []byte {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return nil
	}
	return make([]byte, heapFloorBytes)
}

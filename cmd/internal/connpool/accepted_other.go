//go:build !linux

package connpool

import "net"

// AcceptedInode returns 0, because it needs Linux.
func AcceptedInode(net.Conn) uint32 { return 0 }

// IsUnaccepted returns false, because it needs Linux.
func IsUnaccepted(net.Conn) bool { return false }

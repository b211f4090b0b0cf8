//go:build !linux

package connpool

import "net"

// AcceptedInode returns 0, because it needs Linux.
func AcceptedInode(net.Conn) uint32 { return 0 }

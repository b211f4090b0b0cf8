//go:build !linux

package connpool

import (
	"net"
	"syscall"
)

// These do nothing, because the agent runs a service only on Linux.

func acknowledge(uintptr) {}

func skipTimeWait(uintptr) {}

func beginHandshake(string, string, syscall.RawConn) error { return nil }

// Unread returns 0.
func Unread(net.Conn) int { return 0 }

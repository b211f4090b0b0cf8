//go:build !linux

package connpool

import "syscall"

// These do nothing, because the agent runs a service only on Linux.

func acknowledge(uintptr) {}

func beginHandshake(string, string, syscall.RawConn) error { return nil }

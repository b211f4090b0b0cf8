//go:build !linux

package deadconn

import (
	"net"
	"time"
)

func watch(*net.TCPConn, time.Duration) {}

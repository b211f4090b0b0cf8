package raftnode

import (
	"google.golang.org/grpc"

	"github.com/berth/berth/raftnode/internal/api"
	"github.com/berth/berth/snapshot"
)

// SnapshotConn returns a connection that serves v with a server's handlers, in this process. It accepts
// the unary requests whose level is STALE, except History. Other calls fail with INVALID_ARGUMENT.
func SnapshotConn(v *snapshot.View) grpc.ClientConnInterface { return api.NewSavedConn(v) }

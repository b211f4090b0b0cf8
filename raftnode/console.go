package raftnode

import (
	"net/http"

	"github.com/berth/berth/raftnode/internal/httpapi/console"
	"github.com/berth/berth/snapshot"
)

// consoleHandler returns the web console, which also works before the server has a cluster.
func (n *Node) consoleHandler() http.Handler {
	return console.Handler{View: func() *snapshot.View {
		if g := n.group(); g != nil {
			return g.View()
		}
		return snapshot.Empty()
	}}
}

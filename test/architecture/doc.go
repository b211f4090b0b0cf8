// Package architecture contains only tests. They check rules that the compiler does not: which
// packages may import which, that the packages that replicas run are pure, that every package has
// a doc comment and sets no variable of another, and that the groups of files in lookupclient use
// only each other's declared interfaces.
//
// The main layers follow, lowest first. layers_test.go has all of them.
//
//	placement              identities, members, epochs, transitions, strategies   pure
//	snapshot               the published view, its editor and its file format     pure
//	fsm                    the replicated state machine                           pure
//	raftnode/lease         lease arithmetic                                       pure
//	raftnode/internal/…    consensus, leader, peers, api, httpapi
//	raftnode               one server
//	lookupclient           one client or member; independent of raftnode
//	cmd/…                  the command line
//
// A pure package uses no clock, network, disk, goroutines or floating point. It uses randomness
// only for the shape of snapshot's trees, and no result depends on map iteration order.
package architecture

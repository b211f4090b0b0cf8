// Package nodetest holds the fixtures that the tests of a server and of its gRPC and HTTP APIs
// share. It builds on package raftnodetest, and uses only the exported names of package raftnode.
//
// [WithCluster], [WithMember], [WithTLS] and [WithRoles] run a test with a cluster in virtual time.
// [StartTCPServer] starts a server on loopback ports in real time. [HTTP] returns a client of a
// server's HTTP port. A helper that takes a [testing.T] fails the test on an error.
package nodetest

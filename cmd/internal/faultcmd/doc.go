// Package faultcmd implements berth fault, which runs fault tests, and berth check, which checks
// their histories again. It is the only package below cmd that imports jepsen-lite.
//
// By default, the binary that runs a test is also the one under test. It starts itself as the
// servers and, through hidden subcommands, as the members, lock holders, clients and disks.
package faultcmd

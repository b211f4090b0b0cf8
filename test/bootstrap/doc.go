// Package bootstrap tests the usual mistakes in starting or restoring a cluster, on real processes. berth must name
// each, and after its correction the cluster must equal one that started well.
//
// The tests have the build tag system. They need Linux, where 127.0.0.2 is a loopback address.
package bootstrap

// Package bootstrap tests the usual mistakes in starting a cluster, on real processes. berth must name
// each, and after its correction the cluster must equal one that started well.
package bootstrap

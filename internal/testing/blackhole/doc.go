// Package blackhole partitions a real socket from the network, without privileges. It needs Linux.
package blackhole

// Package localcluster runs a cluster on this machine. Each server and demo member has its own
// process, so that it can really be killed.
//
// A cluster has a directory with a data directory for each server, a log for each process, and the
// file cluster.json, which lists the processes and their addresses. The cluster can be stopped and
// restarted with its data, on other ports if the old ones are in use. Starting a running cluster
// revives its processes that have exited.
//
// The processes run the current berth binary. Unless the cluster is detached, they watch a pipe
// from the parent process and exit when it does, even if it is killed.
package localcluster

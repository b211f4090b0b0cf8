// Package reports holds what a member has to tell the leader about its activations: that one is
// ready, has failed or has been released. A [Queue] batches the reports, resends them until the
// leader responds, and matches each response with its report. It is not safe for concurrent use.
//
// Invariant: the response to a report never acknowledges a later report about the same placement.
package reports

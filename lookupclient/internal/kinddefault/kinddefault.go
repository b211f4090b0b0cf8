// Package kinddefault has those defaults of lookupclient.Kind that another package must know too.
//
// A member applies them to the fields that are zero. Package service compares them with its own
// settings at its start, so that it also warns of a conflict with a field that the program has not set.
package kinddefault

import "time"

// The defaults of the fields with these names.
const (
	AlarmTimeout = time.Minute
	MaxQueued    = 1000
)

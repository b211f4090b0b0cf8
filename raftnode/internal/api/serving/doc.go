// Package serving holds what the handlers of the API share. [Base] finds a view or the leader, and
// says why there is none. [Leader] proposes commands, and checks feature levels and owners. The
// functions keep a call's time budget, origin and spans in its context.
package serving

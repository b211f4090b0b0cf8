// Package commandpb holds the messages of a cluster's log, generated from command.proto. Tools can
// use it to read a log. Package fsm has its own faster codec for the same format, and its tests
// compare the two. An [Entry] is either a batch of commands for one term or a single Start. Fields
// may be added but are never renumbered.
package commandpb

// Package snapshotpb contains the protobuf messages of a snapshot file, generated from
// snapshot.proto. Each frame holds one message, such as [Header], [Kinds], [Servers], [Slots] or
// [Results]. FORMAT.md in package snapshot specifies the file layout. Placements are not defined
// here: there can be millions, so package snapshot encodes them directly. Fields may be added but
// are never renumbered.
package snapshotpb

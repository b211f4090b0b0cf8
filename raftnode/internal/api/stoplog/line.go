package stoplog

import (
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
)

// A line has the identity, these numbers and texts, and the event's type, with tabs between them.
// Replicated text has no control characters. The type is last, so that a truncated line is invalid.

func numberFields(e *apiv1.PlacementEvent, unixMs *uint64) [4]*uint64 {
	return [...]*uint64{unixMs, &e.Index, &e.Incarnation, &e.Epoch}
}

func textFields(e *apiv1.PlacementEvent) [6]*string {
	return [...]*string{&e.Member, &e.Cause, &e.Reason, &e.Failure, &e.Caller, &e.RequestId}
}

// appendLine starts with the line break, which also ends a line that a crash has truncated.
func appendLine(b []byte, e *apiv1.PlacementEvent, unixMs uint64) []byte {
	b = append(append(b, '\n'), e.Kind...)
	b = append(append(b, '/'), e.Key...)
	for _, n := range numberFields(e, &unixMs) {
		b = strconv.AppendUint(append(b, '\t'), *n, 10)
	}
	for _, text := range textFields(e) {
		b = append(append(b, '\t'), *text...)
	}
	return append(append(b, '\t'), apiv1.PlacementEvent_Type_name[int32(e.Type)]...)
}

// parseLine parses what follows the identity. It returns nil if that is invalid.
func parseLine(id placement.Identity, rest string) *apiv1.PlacementEvent {
	e := &apiv1.PlacementEvent{Kind: id.Kind, Key: id.Key}
	if !utf8.ValidString(rest) {
		return nil
	}
	var unixMs uint64
	for _, n := range numberFields(e, &unixMs) {
		digits, after, _ := strings.Cut(rest, "\t")
		value, err := strconv.ParseUint(digits, 10, 64)
		if err != nil {
			return nil
		}
		*n, rest = value, after
	}
	for _, text := range textFields(e) {
		*text, rest, _ = strings.Cut(rest, "\t")
	}
	e.Time = apimsg.Timestamp(unixMs)
	e.Type = apiv1.PlacementEvent_Type(apiv1.PlacementEvent_Type_value[strings.TrimRight(rest, " \t\r\n")])
	if e.Type == apiv1.PlacementEvent_UNSPECIFIED {
		return nil
	}
	return e
}

package api

import (
	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
)

// placeState is what a [placeOp] knows from the result of its latest Place command. It answers two
// questions: what did the command find, and is the request ID used up?
//
// The state machine records a result under the request ID if the command has created a placement, has
// made the identity always-on, or is a retry. That uses up the ID: a later command with the same ID
// changes nothing, and gets the recorded result replayed.
//
//	verdict     not recorded     recorded now        replayed
//	Done        -                creator             replayedCreator
//	Already     finder           recordedFinder      replayedFinder
//	Unsettled   awaitingRemoval  recordedRemoval     recordedRemoval
type placeState uint8

const (
	unproposed      placeState = iota
	creator                    // the request created the placement
	finder                     // another request created it
	recordedFinder             // like finder, and the ID is used up
	replayedCreator            // another attempt of the request created it
	replayedFinder             // another attempt of the request found it
	awaitingRemoval            // a removal of the identity was not complete
	recordedRemoval            // like awaitingRemoval, and the ID is used up
)

// stateAfter returns the state for a result whose verdict is Done, Already or Unsettled. isRecorded
// indicates that the state machine records the result even though it has created no placement.
func stateAfter(r *fsm.Result, isRecorded bool) placeState {
	switch {
	case r.Verdict == placement.Done && r.Remembered:
		return replayedCreator
	case r.Verdict == placement.Done:
		return creator
	case r.Verdict == placement.Already && r.Remembered:
		return replayedFinder
	case r.Verdict == placement.Already && isRecorded:
		return recordedFinder
	case r.Verdict == placement.Already:
		return finder
	case r.Remembered || isRecorded:
		return recordedRemoval
	}
	return awaitingRemoval
}

// seenPending returns the state once the attempt has seen that its placement is still pending. A
// replayed result is then as good as a new one, because no client can have seen the placement settled.
func (s placeState) seenPending() placeState {
	switch s {
	case replayedCreator:
		return creator
	case replayedFinder:
		return recordedFinder
	}
	return s
}

// isCreator reports whether the request created the placement.
func (s placeState) isCreator() bool { return s == creator || s == replayedCreator }

// isReplayed reports whether the placement may have been settled and removed unobserved.
func (s placeState) isReplayed() bool { return s == replayedCreator || s == replayedFinder }

// awaitsRemoval reports whether the command neither created nor found a placement.
func (s placeState) awaitsRemoval() bool { return s == awaitingRemoval || s == recordedRemoval }

// isRecorded reports whether the request ID is used up.
func (s placeState) isRecorded() bool {
	return s != unproposed && s != finder && s != awaitingRemoval
}

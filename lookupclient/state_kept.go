package lookupclient

import "github.com/berth/berth/lookupclient/internal/roundtrip"

// This file decides which value a State keeps after a write whose encoding may omit something.

func init() {
	roundtrip.Attach = func(state, storage any) { state.(interface{ attach(any) }).attach(storage) }
}

func (s *State[T]) attach(storage any) { s.storage = storage.(*roundtrip.Storage[T]) }

// valueToKeep returns the value after a change from before to written, which the storage decodes as loaded.
func (s *State[T]) valueToKeep(a *Activation, before, written, loaded T) T {
	if s.KeepWritten {
		return written
	}
	if !s.storage.HasClaim(s.Claim) {
		roundtrip.KeepPrepared(a.Identity, before, written, &loaded)
	}
	warnOfDroppedData(a, written, loaded)
	return loaded
}

// preview returns the value that a write would keep, and its encoded size if that is known. So each
// change of a batch gets the value that it would get from Update. ok is false if only a write can tell.
func (s *State[T]) preview(a *Activation, before, written T) (kept T, size int, ok bool) {
	if s.storage == nil {
		return written, 0, true
	}
	isPlain := roundtrip.IsPlainData[T]()
	if !isPlain && !s.storage.HasWrite(s.Write) {
		return kept, 0, false // the wrapper may pass on another value, such as an encrypted one
	}
	defer func() { _ = recover() }() // the write repeats a panic of MarshalJSON
	loaded, size, ok := s.storage.Preview(written, !isPlain)
	if loaded == nil {
		return written, size, ok
	}
	return s.valueToKeep(a, before, written, *loaded), size, ok
}

// warnOfDroppedData logs what written has and kept lacks, once for each kind.
func warnOfDroppedData[T any](a *Activation, written, kept T) {
	warned := &a.kind.warnedOfDroppedData
	if warned.Load() {
		return
	}
	if path, found := roundtrip.Dropped(written, kept); found && !warned.Swap(true) {
		const message = "a write has dropped data that JSON does not store; to keep it in memory, set State.KeepWritten"
		a.host().logger().Warn(message, "kind", a.Identity.Kind, "identity", a.Identity.String(), "data", path)
	}
}

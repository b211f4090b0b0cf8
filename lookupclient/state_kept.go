package lookupclient

import (
	"reflect"

	"github.com/berth/berth/lookupclient/internal/roundtrip"
)

// This file decides which value a State keeps after a write whose encoding may omit something.

func init() {
	roundtrip.Attach = func(state, storage any) { state.(interface{ attach(any) }).attach(storage) }
}

func (s *State[T]) attach(storage any) { s.storage = storage.(*roundtrip.Storage[T]) }

// isRebuilt reports whether the application has made s, and not package sqlstate. Programs rely on
// such a State to keep emptied maps, and to share writes through a wrapper.
func (s *State[T]) isRebuilt() bool { return s.storage == nil }

// valueToKeep returns the value after a change from before to written, which the storage decodes as loaded.
func (c *stateCell[T]) valueToKeep(a *Activation, before, written, loaded T) T {
	if c.state.KeepWritten {
		return written
	}
	if c.state.isRebuilt() || !c.storage.HasClaim(c.state.Claim) {
		roundtrip.KeepPrepared(a.Identity, before, written, &loaded)
	}
	warnOfDroppedData(a, written, loaded)
	return loaded
}

// preview returns the value that a write would keep, and its encoded size if that is known. So each
// change of a batch gets the value that it would get from Update. ok is false if only a write can tell.
func (c *stateCell[T]) preview(a *Activation, before, written T) (kept T, size int, ok bool) {
	if c.storage == nil {
		return written, 0, true
	}
	isPlain := roundtrip.IsPlainData[T]()
	// A wrapper may act on each value's unstored fields, or pass on another value, such as an encrypted one.
	wrapperMatters := !isPlain && !c.storage.HasWrite(c.state.Write)
	if wrapperMatters && !c.state.isRebuilt() {
		warnOfSingleWrites[T](a)
		return kept, 0, false
	}
	defer func() { _ = recover() }() // the write repeats a panic of MarshalJSON
	loaded, size, ok := c.storage.Preview(written, !isPlain)
	switch {
	case loaded == nil || !ok:
		return written, size, ok
	case !wrapperMatters || c.state.KeepWritten:
		return c.valueToKeep(a, before, written, *loaded), size, true
	case roundtrip.Survives(written, *loaded): // so it does not matter which one a write would keep
		return written, size, true
	}
	warnOfSingleWrites[T](a)
	return kept, 0, false
}

// warnOfSingleWrites logs why Batch shares no writes, once for each kind.
func warnOfSingleWrites[T any](a *Activation) {
	if a.kind.warnedOfSingleWrites.Swap(true) {
		return
	}
	const message = "Batch writes each change alone, because State.Write is wrapped and the type has unstored fields, " +
		"interfaces, or JSON or text methods; to share writes, remove the wrapper"
	a.host().logger().Warn(message, "kind", a.Identity.Kind, "type", reflect.TypeFor[T]().String())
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

package lookupclient

import (
	"fmt"

	"github.com/berth/berth/lookupclient/internal/roundtrip"
)

// checkUnexported returns an error if a change has put data into an unexported field that its write would drop.
// before is the value that the change got, and after is its result.
//
// The application declares a cache with the tag json:"-", or with KeepWritten. A field that the store keeps, or that
// UnmarshalJSON or Prepare rebuilds, needs no declaration.
func (c *stateCell[T]) checkUnexported(before, after T) error {
	s := c.state
	if s.Store == nil || s.KeepWritten {
		return nil
	}
	filled := roundtrip.UnexportedData(after)
	if len(filled) > 0 {
		// A load or a write has left the data in before, so those fields are rebuilt. The preview cannot show that
		// if the change has made a cache obsolete, as by removing the last item.
		filled = filled.Without(roundtrip.UnexportedData(before))
	}
	if len(filled) == 0 {
		return nil
	}
	stored, _, err := s.Store.Preview(after)
	if err != nil {
		return nil // the write reports that
	}
	lost := filled.Without(roundtrip.UnexportedData(s.valueToKeep(c.activation, after, stored)))
	if len(lost) == 0 {
		return nil
	}
	return fmt.Errorf("write %v: %w: %w", c.activation.Identity, ErrNotWritten, &roundtrip.DroppedError{Field: lost[0]})
}

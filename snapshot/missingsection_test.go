package snapshot

import (
	"bytes"
	"errors"
	"testing"
)

// Decode rejects a snapshot with a missing section, because the digest covers the whole state.
func TestDecode_RejectsMissingSection(t *testing.T) {
	left := map[string]bool{}
	for _, v := range []*View{goldenView(), goldenBlocksView(), goldenTimelineView(), goldenCrashesView()} {
		var whole bytes.Buffer
		if err := v.Encode(&whole); err != nil {
			t.Fatal(err)
		}
		sections := []struct {
			name   string
			encode func(*frameWriter) error
		}{
			{"header", v.encodeHeader}, {"kinds", v.encodeKinds}, {"servers", v.encodeServers}, {"slots", v.encodeSlots}, {"results", v.encodeResults},
			{"placements", v.encodePlacements}, {"blocks", v.encodeBlocks}, {"moves", v.encodeMoves}, {"timeline", v.encodeTimeline}, {"crashes", v.encodeCrashes},
		}
		for out := range sections {
			var b bytes.Buffer
			f, err := newFrameWriter(&b)
			if err != nil {
				t.Fatal(err)
			}
			for i, s := range sections {
				if i != out {
					err = errors.Join(err, s.encode(f))
				}
			}
			if err := errors.Join(err, f.end()); err != nil {
				t.Fatal(err)
			}
			if b.Len() == whole.Len() {
				continue // the section is empty in this view
			}
			left[sections[out].name] = true
			var c *CorruptError
			if got, err := Decode(&b); !errors.As(err, &c) {
				t.Errorf("without the %s section: got view = %v, %v; want a CorruptError", sections[out].name, got != nil, err)
			}
		}
	}
	if len(left) != 10 {
		t.Errorf("omitted the sections %v, want all 10", left)
	}
}

package fsm

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/berth/berth/placement"
)

// placementRef is the body of Confirm or Evict. Its strings alias the log entry.
type placementRef struct {
	identity    placement.Identity
	incarnation placement.Incarnation
	epoch       placement.Epoch
	drain       bool // Evict only
}

// decodePlace decodes the body of Place. Its strings alias the log entry.
func decodePlace(b []byte) (c Place, err error) {
	var f field
	for len(b) > 0 {
		if b, err = f.decode(b); err != nil {
			return c, err
		}
		switch {
		case f.is(1, protowire.BytesType):
			c.Identity.Kind = f.text()
		case f.is(2, protowire.BytesType):
			c.Identity.Key = f.text()
		case f.is(3, protowire.BytesType):
			c.Near.Member = placement.MemberID(f.text())
		case f.is(4, protowire.BytesType):
			c.Near.Label.Name = f.text()
		case f.is(5, protowire.BytesType):
			c.Near.Label.Value = f.text()
		case f.is(6, protowire.BytesType):
			c.Moving = placement.MemberID(f.text())
		case f.is(7, protowire.Fixed64Type):
			c.On = placement.Incarnation(f.value)
		case f.is(50, protowire.VarintType):
			c.Keep = f.value != 0
		case f.is(51, protowire.VarintType):
			c.IfKept = f.value != 0
		default:
			return c, f.unknown("a Place")
		}
	}
	return c, nil
}

// decodePlacementRef decodes the body of Confirm or Evict. incarnation and epoch are the field
// numbers of those values, or zero if the command has no such field.
func decodePlacementRef(b []byte, incarnation, epoch protowire.Number) (h placementRef, err error) {
	var f field
	for len(b) > 0 {
		if b, err = f.decode(b); err != nil {
			return h, err
		}
		switch {
		case f.is(1, protowire.BytesType):
			h.identity.Kind = f.text()
		case f.is(2, protowire.BytesType):
			h.identity.Key = f.text()
		case incarnation != 0 && f.is(incarnation, protowire.Fixed64Type):
			h.incarnation = placement.Incarnation(f.value)
		case epoch != 0 && f.is(epoch, protowire.Fixed64Type):
			h.epoch = placement.Epoch(f.value)
		case incarnation == 0 && f.is(4, protowire.VarintType):
			h.drain = f.value != 0
		default:
			return h, f.unknown("a command about an identity")
		}
	}
	return h, nil
}

// decodeFail decodes the body of Fail. Its strings alias the log entry, except the failure's text.
func decodeFail(b []byte) (c Fail, err error) {
	var f field
	for len(b) > 0 {
		if b, err = f.decode(b); err != nil {
			return c, err
		}
		switch {
		case f.is(1, protowire.BytesType):
			c.Identity.Kind = f.text()
		case f.is(2, protowire.BytesType):
			c.Identity.Key = f.text()
		case f.is(3, protowire.Fixed64Type):
			c.Epoch = placement.Epoch(f.value)
		case f.is(4, protowire.VarintType):
			c.Failure.Code = placement.FailureCode(min(f.value, 255)) // clamped, but still invalid
		case f.is(5, protowire.BytesType):
			c.Failure.Text = string(f.bytes)
		default:
			return c, f.unknown("a Fail")
		}
	}
	return c, nil
}

// decodeRelease decodes the body of Release. Its strings alias the log entry, except the failure's
// text.
func decodeRelease(b []byte) (c Release, err error) {
	var f field
	for len(b) > 0 {
		if b, err = f.decode(b); err != nil {
			return c, err
		}
		switch {
		case f.is(1, protowire.BytesType):
			c.Identity.Kind = f.text()
		case f.is(2, protowire.BytesType):
			c.Identity.Key = f.text()
		case f.is(3, protowire.Fixed64Type):
			c.Incarnation = placement.Incarnation(f.value)
		case f.is(4, protowire.Fixed64Type):
			c.Epoch = placement.Epoch(f.value)
		case f.is(5, protowire.VarintType):
			c.Failure.Code = placement.FailureCode(min(f.value, 255)) // clamped, but still invalid
		case f.is(6, protowire.BytesType):
			c.Failure.Text = string(f.bytes)
		default:
			return c, f.unknown("a Release")
		}
	}
	return c, nil
}

// decodeMove decodes the body of Move.
func decodeMove(b []byte) (c Move, err error) {
	err = forEachField(b, func(f *field) error {
		switch {
		case f.is(1, protowire.BytesType):
			c.Identity.Kind = string(f.bytes)
		case f.is(2, protowire.BytesType):
			c.Identity.Key = string(f.bytes)
		case f.is(3, protowire.Fixed64Type):
			c.Epoch = placement.Epoch(f.value)
		case f.is(4, protowire.BytesType):
			c.To = placement.MemberID(f.bytes)
		default:
			return f.unknown("a Move")
		}
		return nil
	})
	return c, err
}

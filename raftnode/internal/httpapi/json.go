package httpapi

import (
	"bytes"
	"encoding/json"
	"io"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/protobuf/proto"
)

// compactJSON is JSON with the same bytes for the same message, a line each. protojson varies its
// spaces from build to build on purpose.
type compactJSON struct{ runtime.JSONPb }

// Marshal gives one line.
func (c *compactJSON) Marshal(v any) ([]byte, error) {
	b, err := c.JSONPb.Marshal(v)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	if err := json.Compact(&out, b); err != nil {
		return nil, err
	}
	out.WriteByte('\n')
	return out.Bytes(), nil
}

// Delimiter is nothing: each message of a stream is a line already.
func (c *compactJSON) Delimiter() []byte { return nil }

// NewDecoder returns a decoder that also accepts enums and durations as people type them.
func (c *compactJSON) NewDecoder(r io.Reader) runtime.Decoder {
	d := json.NewDecoder(r)
	return runtime.DecoderFunc(func(v any) (err error) {
		var raw json.RawMessage
		if err := d.Decode(&raw); err != nil {
			return err
		}
		if m, ok := v.(proto.Message); ok {
			if raw, err = canonicalJSON(raw, m.ProtoReflect().Descriptor()); err != nil {
				return err
			}
		}
		return c.Unmarshal(raw, v)
	})
}

package httpapi

import (
	"bytes"
	"encoding/json"
	"io"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/protobuf/proto"
)

// compactJSON encodes each message deterministically, on one line. protojson deliberately varies
// its whitespace from build to build.
type compactJSON struct{ runtime.JSONPb }

// Marshal encodes v as one line, including the line feed.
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

// Delimiter returns nil, because Marshal already terminates each message of a stream.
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

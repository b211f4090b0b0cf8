package httpapi

import (
	"fmt"
	"io"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/internal/apijson"
)

// compactJSON encodes each message deterministically, on one line.
type compactJSON struct{ runtime.JSONPb }

// Marshal encodes v as one line, including the line feed.
func (c *compactJSON) Marshal(v any) ([]byte, error) {
	if m, ok := v.(proto.Message); ok {
		return encodeLine("", m, "\n")
	}
	// The gateway wraps each message of a stream in a map.
	if chunk, ok := v.(map[string]any); ok {
		if m, ok := chunk["result"].(proto.Message); ok {
			return encodeLine(`{"result":`, m, "}\n")
		}
	}
	if chunk, ok := v.(map[string]proto.Message); ok && chunk["error"] != nil {
		return encodeLine(`{"error":`, chunk["error"], "}\n")
	}
	return nil, fmt.Errorf("cannot encode a %T", v)
}

func encodeLine(before string, m proto.Message, after string) ([]byte, error) {
	const expansion = 3 // about how much longer JSON is than the wire format
	line := append(make([]byte, 0, expansion*proto.Size(m)), before...)
	line, err := apijson.Options{}.Append(line, m)
	return append(line, after...), err
}

// Delimiter returns nil, because Marshal already terminates each message of a stream.
func (c *compactJSON) Delimiter() []byte { return nil }

// NewDecoder returns a decoder that also accepts enums and durations as people type them.
func (c *compactJSON) NewDecoder(r io.Reader) runtime.Decoder {
	return runtime.DecoderFunc(func(v any) error {
		m, ok := v.(proto.Message)
		if !ok {
			return fmt.Errorf("cannot decode a %T", v)
		}
		raw, err := readRequest(r, m.ProtoReflect().Descriptor())
		if err != nil {
			return err
		}
		return decodeMessage(raw, m)
	})
}

// decodeMessage tries the strict forms first, because a rewrite takes another pass over the body.
func decodeMessage(raw []byte, m proto.Message) error {
	if protojson.Unmarshal(raw, m) == nil {
		return nil
	}
	canonical, err := canonicalJSON(raw, m.ProtoReflect().Descriptor())
	if err != nil {
		return err
	}
	return protojson.Unmarshal(canonical, m) // it resets m
}

// Package protocodec is gRPC's protobuf codec with a different buffer pool. gRPC's own pool has no
// size between 32 KiB and 1 MiB, and it clears a whole buffer on each use. A typical batch of 1,000
// identities has about 50 KiB, so it would cost twenty times its size in memory and in clearing.
// gRPC can replace that pool only for the whole process, which a library must not do.
package protocodec

import (
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // registers the standard codec
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// Pool has a buffer size for each power of two from 2 KiB to 4 MiB.
var Pool = func() mem.BufferPool {
	var sizes []int
	for size := 2 << 10; size <= 4<<20; size *= 2 {
		sizes = append(sizes, size)
	}
	return mem.NewTieredBufferPool(sizes...)
}()

// Codec implements [encoding.CodecV2].
type Codec struct{}

// Name returns "", so that a client sends the plain content type application/grpc.
func (Codec) Name() string { return "" }

// Marshal encodes a message.
func (Codec) Marshal(v any) (mem.BufferSlice, error) {
	m, ok := v.(proto.Message)
	if !ok {
		return encoding.GetCodecV2("proto").Marshal(v)
	}
	size, options := proto.Size(m), proto.MarshalOptions{UseCachedSize: true}
	if mem.IsBelowBufferPoolingThreshold(size) {
		b, err := options.Marshal(m)
		return mem.BufferSlice{mem.SliceBuffer(b)}, err
	}
	b := Pool.Get(size)
	if _, err := options.MarshalAppend((*b)[:0], m); err != nil {
		Pool.Put(b)
		return nil, err
	}
	return mem.BufferSlice{mem.NewBuffer(b, Pool)}, nil
}

// Unmarshal decodes a message.
func (Codec) Unmarshal(data mem.BufferSlice, v any) error {
	m, ok := v.(proto.Message)
	if !ok {
		return encoding.GetCodecV2("proto").Unmarshal(data, v)
	}
	b := data.MaterializeToBuffer(Pool)
	defer b.Free()
	return proto.Unmarshal(b.ReadOnlyData(), m)
}

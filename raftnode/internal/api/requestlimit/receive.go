package requestlimit

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/internal/protocodec"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/watch"
)

const (
	// RequestBytesMax is the size of the largest request.
	RequestBytesMax = apiv1.RequestBytesMax
	// ReceiveBytesMax is the limit given to gRPC. It is higher than RequestBytesMax, so that most
	// oversized requests are rejected with a reason. gRPC rejects still larger ones itself, with
	// RESOURCE_EXHAUSTED.
	ReceiveBytesMax = 2 * RequestBytesMax
)

// Codec returns the codec of a gRPC server that serves the API. It checks a request's size and item
// counts, and charges it to the byte budget, before it decodes it.
func Codec() encoding.CodecV2 { return &codec{protocodec.Codec{}} }

type codec struct{ encoding.CodecV2 }

// inbound is what the API's services ask gRPC to decode. It carries the rejection past gRPC, which
// would respond to an error of the codec with INTERNAL and no reason.
type inbound struct {
	message   proto.Message
	memory    *CallReservation // nil if the message bypasses the budget
	cost      int              // estimate of the decoded message's memory
	rejection error
}

// Unmarshal implements [encoding.CodecV2].
func (c *codec) Unmarshal(data mem.BufferSlice, message any) error {
	in, ok := message.(*inbound)
	if !ok {
		return c.CodecV2.Unmarshal(data, message)
	}
	in.rejection = in.decode(data)
	return nil
}

func (in *inbound) decode(data mem.BufferSlice) error {
	size := data.Len()
	if size > RequestBytesMax {
		return apimsg.Errorf(apiv1.ReasonInvalidArgument, nil,
			"the request has %d bytes, at most %d are allowed; nothing was changed", size, RequestBytesMax)
	}
	if err := in.reserve(size); err != nil {
		return err
	}
	buffer := data.MaterializeToBuffer(protocodec.Pool)
	defer buffer.Free()
	var items itemScanner
	if err := items.scan(buffer.ReadOnlyData(), in.message.ProtoReflect().Descriptor()); err != nil {
		return err
	}
	in.cost = size + items.bytes
	if err := in.reserve(in.cost); err != nil {
		return err
	}
	if err := proto.Unmarshal(buffer.ReadOnlyData(), in.message); err != nil {
		proto.Reset(in.message)
		return apimsg.Errorf(apiv1.ReasonInvalidArgument, nil, "the request cannot be decoded: %.200s; nothing was changed", err.Error())
	}
	return nil
}

func (in *inbound) reserve(cost int) error {
	if in.memory == nil {
		return nil
	}
	return in.memory.GrowTo(cost)
}

// Registrar registers services whose requests are decoded as [inbound], and whose errors pass
// through [FitError].
type Registrar struct {
	grpc.ServiceRegistrar
	Memory *Memory
}

// RegisterService implements [grpc.ServiceRegistrar].
func (r Registrar) RegisterService(desc *grpc.ServiceDesc, impl any) {
	d := *desc
	d.Methods, d.Streams = append([]grpc.MethodDesc(nil), desc.Methods...), append([]grpc.StreamDesc(nil), desc.Streams...)
	for i := range d.Methods {
		d.Methods[i].Handler = r.unary(d.Methods[i].Handler)
	}
	for i := range d.Streams {
		d.Streams[i].Handler = r.stream(d.Streams[i])
	}
	r.ServiceRegistrar.RegisterService(&d, impl)
}

type rejectionKey struct{}

// RejectionOf returns why the request of a unary call was not decoded, or nil.
func RejectionOf(ctx context.Context) error {
	err, _ := ctx.Value(rejectionKey{}).(error)
	return err
}

// unary passes a rejected request through the interceptors, so that it is counted and traced, but
// never to its method. An interceptor that forwards requests must check [RejectionOf].
func (r Registrar) unary(handle grpc.MethodHandler) grpc.MethodHandler {
	return func(srv any, ctx context.Context, decode func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
		reservation := r.Memory.ReserveCall(ctx)
		in := &inbound{memory: &reservation}
		defer in.memory.Release()
		receive := func(m any) error {
			in.message = m.(proto.Message)
			return decode(in)
		}
		resp, err := handle(srv, ctx, receive, func(
			ctx context.Context, req any, info *grpc.UnaryServerInfo, method grpc.UnaryHandler,
		) (any, error) {
			if in.rejection != nil {
				ctx = context.WithValue(ctx, rejectionKey{}, in.rejection)
				method = func(context.Context, any) (any, error) { return nil, in.rejection }
			}
			if interceptor == nil {
				return method(ctx, req)
			}
			return interceptor(ctx, req, info, method)
		})
		return resp, apimsg.FitError(err)
	}
}

// stream charges the single request of a server stream until the stream ends. A member's stream
// bypasses the budget, because its lease depends on it.
func (r Registrar) stream(desc grpc.StreamDesc) grpc.StreamHandler {
	return func(srv any, raw grpc.ServerStream) error {
		s := &stream{ServerStream: raw}
		if !desc.ClientStreams {
			s.memory = new(r.Memory.ReserveCall(raw.Context()))
			defer s.memory.Release()
		}
		return apimsg.FitError(desc.Handler(srv, s))
	}
}

// stream is a stream whose messages are decoded as [inbound].
type stream struct {
	grpc.ServerStream
	memory *CallReservation
}

// RecvMsg implements [grpc.ServerStream].
func (s *stream) RecvMsg(m any) error {
	in, ok := m.(*inbound) // a handler that charges the budget itself
	if !ok {
		in = &inbound{message: m.(proto.Message), memory: s.memory}
	}
	if err := s.ServerStream.RecvMsg(in); err != nil {
		return err
	}
	return in.rejection
}

// Marshal implements [encoding.CodecV2]. It passes a [watch.Encoded] message through unchanged.
func (c *codec) Marshal(message any) (mem.BufferSlice, error) {
	if b, ok := message.(watch.Encoded); ok {
		return mem.BufferSlice{mem.SliceBuffer(b)}, nil
	}
	return c.CodecV2.Marshal(message)
}

// Receive reads the next message of a stream into m, and returns an estimate of its memory. The
// caller charges that to the budget.
func Receive(s grpc.ServerStream, m proto.Message) (cost int, err error) {
	in := &inbound{message: m}
	err = s.RecvMsg(in)
	return in.cost, err
}

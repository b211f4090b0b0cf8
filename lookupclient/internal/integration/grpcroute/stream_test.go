package grpcroute_test

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	pb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/grpcroute"
	"github.com/berth/berth/lookupclient/lookuptest"
)

// room is one member and its gRPC server, in virtual time.
type room struct {
	cluster *lookuptest.Cluster
	member  *lookupclient.Member
	stub    pb.TestServiceClient
}

// inRoom runs f. If options is nil, the server has the interceptors and the service loops.
func inRoom(t *testing.T, options []grpc.ServerOption, f func(t *testing.T, r *room)) {
	inRoomOf(t, lookupclient.Kind{Serial: true}, options, f)
}

func inRoomOf(t *testing.T, kind lookupclient.Kind, options []grpc.ServerOption, f func(t *testing.T, r *room)) {
	synctest.Test(t, func(t *testing.T) {
		r := &room{cluster: lookuptest.Start(t, lookuptest.Config{Servers: 1})}
		r.member = r.cluster.Join(lookupclient.MemberConfig{Name: "m", Address: "m:1", Kinds: map[string]lookupclient.Kind{"cart": kind}})
		var server *grpc.Server
		if options != nil {
			server = grpc.NewServer(options...)
		} else {
			server = grpc.NewServer(grpc.UnaryInterceptor(grpcroute.UnaryInterceptor(r.member)),
				grpc.StreamInterceptor(grpcroute.SubscriberInterceptor(r.member, pb.TestService_HalfDuplexCall_FullMethodName)))
			pb.RegisterTestServiceServer(server, loops{})
		}
		listener := bufconn.Listen(1 << 16)
		go func() { _ = server.Serve(listener) }()
		defer server.Stop()
		router := grpcroute.NewRouter(r.cluster.Client(), plaintext,
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
		defer router.Close()
		r.stub = pb.NewTestServiceClient(router.Conn(cart("1")))
		f(t, r)
	})
}

// leave makes the member leave, and returns a channel that receives how long that took.
func (r *room) leave(t *testing.T) <-chan time.Duration {
	took, begin := make(chan time.Duration, 1), time.Now()
	go func() {
		if err := r.member.Leave(t.Context()); err != nil {
			t.Error(err)
		}
		took <- time.Since(begin)
	}()
	return took
}

// loops has the usual handlers of streams.
type loops struct {
	pb.UnimplementedTestServiceServer
}

func (loops) EmptyCall(context.Context, *pb.Empty) (*pb.Empty, error) { return &pb.Empty{}, nil }

func (loops) FullDuplexCall(s pb.TestService_FullDuplexCallServer) error {
	for {
		if _, err := s.Recv(); err != nil {
			return err
		}
		if err := s.Send(&pb.StreamingOutputCallResponse{}); err != nil {
			return err
		}
	}
}

func (loops) HalfDuplexCall(s pb.TestService_HalfDuplexCallServer) error {
	<-s.Context().Done()
	return nil
}

func (loops) StreamingInputCall(s pb.TestService_StreamingInputCallServer) error {
	for {
		if _, err := s.Recv(); err == io.EOF {
			time.Sleep(2 * time.Second) // it stores the upload
			return s.SendAndClose(&pb.StreamingInputCallResponse{})
		} else if err != nil {
			return err
		}
	}
}

func (loops) StreamingOutputCall(_ *pb.StreamingOutputCallRequest, s pb.TestService_StreamingOutputCallServer) (err error) {
	for i := 0; i < 10 && err == nil; i++ {
		time.Sleep(300 * time.Millisecond)
		err = s.Send(&pb.StreamingOutputCallResponse{})
	}
	return err
}

func TestStream_EndsWithStop(t *testing.T) {
	for name, open := range map[string]func(context.Context, pb.TestServiceClient) grpc.ClientStream{
		"quiet": func(ctx context.Context, c pb.TestServiceClient) grpc.ClientStream {
			return must.Value(c.FullDuplexCall(ctx))
		},
		"busy": func(ctx context.Context, c pb.TestServiceClient) grpc.ClientStream {
			s := must.Value(c.FullDuplexCall(ctx))
			go func() {
				for s.Send(&pb.StreamingOutputCallRequest{}) == nil {
					time.Sleep(70 * time.Millisecond)
				}
			}()
			return s
		},
		"quiet upload": func(ctx context.Context, c pb.TestServiceClient) grpc.ClientStream {
			return must.Value(c.StreamingInputCall(ctx))
		},
		"subscriber": func(ctx context.Context, c pb.TestServiceClient) grpc.ClientStream {
			return must.Value(c.HalfDuplexCall(ctx))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inRoom(t, nil, func(t *testing.T, r *room) {
				s := open(t.Context(), r.stub)
				// Only a subscriber leaves the turn to others.
				_, err := r.stub.EmptyCall(t.Context(), &pb.Empty{})
				if (name == "subscriber") != (err == nil) || err != nil && !errors.Is(err, lookupclient.ErrBusy) {
					t.Errorf("another call returned %v, want ErrBusy unless the stream is a subscriber", err)
				}
				if took := <-r.leave(t); took >= time.Second {
					t.Errorf("Leave took %v, want less than 1s", took)
				}
				for err = nil; err == nil; {
					err = s.RecvMsg(&pb.Empty{})
				}
				if status.Code(err) != codes.Unavailable {
					t.Errorf("the stream ended with %v, want Unavailable", err)
				}
				time.Sleep(time.Second)
			})
		})
	}
}

func TestStream_EndsWithLease(t *testing.T) {
	inRoom(t, nil, func(t *testing.T, r *room) {
		s := must.Value(r.stub.FullDuplexCall(t.Context()))
		a := must.Value(private.Of(r.member).Active(t.Context(), cart("1"), 0))
		r.cluster.CutMember("m")
		<-a.Context().Done()
		_ = s.Send(&pb.StreamingOutputCallRequest{})
		if _, err := s.Recv(); status.Code(err) != codes.Unavailable {
			t.Errorf("got %v, want Unavailable", err)
		}
	})
}

func TestStream_TransfersFinish(t *testing.T) {
	inRoom(t, nil, func(t *testing.T, r *room) {
		s := must.Value(r.stub.StreamingInputCall(t.Context()))
		left := r.leave(t)
		for range 10 {
			time.Sleep(300 * time.Millisecond)
			_ = s.Send(&pb.StreamingInputCallRequest{})
		}
		if _, err := s.CloseAndRecv(); err != nil {
			t.Errorf("upload: %v", err)
		}
		<-left
	})
	inRoom(t, nil, func(t *testing.T, r *room) {
		s := must.Value(r.stub.StreamingOutputCall(t.Context(), &pb.StreamingOutputCallRequest{}))
		left := r.leave(t)
		var err error
		for err == nil {
			_, err = s.Recv()
		}
		<-left
		if err != io.EOF {
			t.Errorf("download: got %v, want EOF", err)
		}
	})
}

// The server accepts calls and then does nothing, like a process that is paused.
func TestFrozenOwner(t *testing.T) {
	inRoom(t, []grpc.ServerOption{grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		_ = s.SendHeader(metadata.Pairs("berth-accepted", "1"))
		<-s.Context().Done()
		return nil
	})}, func(t *testing.T, r *room) {
		s, errs := must.Value(r.stub.FullDuplexCall(t.Context())), make(chan error, 2)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		go func() { errs <- s.RecvMsg(&pb.Empty{}) }()
		go func() { _, err := r.stub.EmptyCall(ctx, &pb.Empty{}); errs <- err }()
		time.Sleep(10 * time.Second)
		if len(errs) > 0 {
			t.Fatalf("a call left an owner that is alive: %v", <-errs)
		}
		r.cluster.CutMember("m")
		time.Sleep(9 * time.Second)
		if len(errs) != 2 {
			t.Fatalf("%d calls have ended, want 2", len(errs))
		}
		for range 2 {
			if err := <-errs; !errors.Is(err, lookupclient.ErrOutcomeUnknown) || status.Code(err) != codes.Unavailable {
				t.Errorf("got %v, want ErrOutcomeUnknown", err)
			}
		}
	})
}

// The server marks nothing. It is the owner only while the member runs.
func TestUnmarkedResponse(t *testing.T) {
	for _, dead := range []bool{false, true} {
		inRoom(t, []grpc.ServerOption{}, func(t *testing.T, r *room) {
			must.Value(r.cluster.Client().Resolve(t.Context(), cart("1")))
			if dead {
				r.member.Close()
				time.Sleep(100 * time.Millisecond)
			}
			_, err := r.stub.EmptyCall(t.Context(), &pb.Empty{})
			if dead != errors.Is(err, grpcroute.ErrOutcomeUnknown) || dead == (status.Code(err) == codes.Unimplemented) {
				t.Errorf("member dead %t: got %v; want ErrOutcomeUnknown if it is dead, otherwise Unimplemented", dead, err)
			}
		})
	}
}

func TestStream_EndsAloneAtHandlerTimeout(t *testing.T) {
	for name, tt := range map[string]struct {
		isUpload bool
		wantEnd  time.Duration
	}{
		"quiet":         {false, 1500 * time.Millisecond},
		"steady upload": {true, 4 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			kind := lookupclient.Kind{Serial: true, HandlerTimeout: time.Second, StopTimeout: 3 * time.Second}
			inRoomOf(t, kind, nil, func(t *testing.T, r *room) {
				before := must.Value(r.cluster.Client().Resolve(t.Context(), cart("1")))
				begin := time.Now()
				var s grpc.ClientStream
				if tt.isUpload {
					s = must.Value(r.stub.StreamingInputCall(t.Context()))
					for s.SendMsg(&pb.StreamingInputCallRequest{}) == nil {
						time.Sleep(70 * time.Millisecond)
					}
				} else {
					s = must.Value(r.stub.FullDuplexCall(t.Context()))
				}
				err := s.RecvMsg(&pb.Empty{})
				if took := time.Since(begin).Round(time.Second / 2); status.Code(err) != codes.Unavailable || took != tt.wantEnd {
					t.Errorf("got %v after %v, want Unavailable after %v", err, took, tt.wantEnd)
				}
				time.Sleep(5 * time.Second)
				must.Value(r.stub.EmptyCall(t.Context(), &pb.Empty{}))
				if after := must.Value(r.cluster.Client().Resolve(t.Context(), cart("1"))); after.Epoch != before.Epoch {
					t.Errorf("got epoch %d, want the same activation, %d", after.Epoch, before.Epoch)
				}
			})
		})
	}
}

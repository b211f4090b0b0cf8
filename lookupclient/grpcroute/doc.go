// Package grpcroute sends gRPC calls to the owner of an identity, and serves them inside the
// owner's activation. A call carries the epoch. It is retried only if it was certainly not handled:
// no connection could be made, or the receiver rejected it before its handler started.
//
// The owner installs the interceptors, and its methods get their activation from [Activation]:
//
//	server := grpc.NewServer(
//		grpc.ChainUnaryInterceptor(grpcroute.UnaryInterceptor(member)),
//		grpc.ChainStreamInterceptor(grpcroute.StreamInterceptor(member)))
//
// A caller passes [Router.Conn] to a generated client:
//
//	router := grpcroute.NewRouter(client, grpc.WithTransportCredentials(creds))
//	defer router.Close()
//	reply, err := pb.NewCartClient(router.Conn(id)).Add(ctx, request)
//
// Set Config.Cache on the client, or each call also costs a call to the cluster.
//
// A protobuf reply is copied inside the turn of a serial kind, so it may refer to the state. During
// a graceful stop, a client stream, or a server stream under 10s old, continues until it waits
// 500ms to 1s for a message.
package grpcroute

// Package inproc connects gRPC clients to gRPC services in the same process, without encoding
// messages.
//
// A handler gets a copy of each request. The client gets a shallow copy of each reply, whose nested
// messages may be records of the store, so the client must not change them.
package inproc

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Conn is both a grpc.ServiceRegistrar and a grpc.ClientConnInterface. Register all services before
// the first call. A handler sees the values of the caller's context, and the caller's outgoing
// metadata as incoming metadata.
type Conn struct {
	// Interceptor, if not nil, is passed to the handlers of calls with one reply.
	Interceptor grpc.UnaryServerInterceptor

	methods map[string]method
}

type method struct {
	service any
	unary   grpc.MethodHandler
	stream  grpc.StreamHandler
	duplex  bool // the client sends a stream of requests
}

// RegisterService implements grpc.ServiceRegistrar.
func (c *Conn) RegisterService(desc *grpc.ServiceDesc, service any) {
	if c.methods == nil {
		c.methods = map[string]method{}
	}
	for _, m := range desc.Methods {
		c.methods["/"+desc.ServiceName+"/"+m.MethodName] = method{service: service, unary: m.Handler}
	}
	for _, m := range desc.Streams {
		c.methods["/"+desc.ServiceName+"/"+m.StreamName] = method{service: service, stream: m.Handler, duplex: m.ClientStreams}
	}
}

// Invoke implements grpc.ClientConnInterface.
func (c *Conn) Invoke(ctx context.Context, name string, request, reply any, _ ...grpc.CallOption) error {
	m := c.methods[name]
	if m.unary == nil {
		return status.Errorf(codes.Unimplemented, "unknown method %s", name)
	}
	wire, err := encode(request)
	if err != nil {
		return err
	}
	answer, err := m.unary(m.service, incoming(ctx), func(into any) error { return decode(into, wire) }, c.Interceptor)
	if err == nil {
		shallowCopy(reply, answer)
	}
	return err
}

// NewStream implements grpc.ClientConnInterface. The handler runs in a goroutine, which ends when
// the client has read the whole stream or ctx ends.
func (c *Conn) NewStream(ctx context.Context, _ *grpc.StreamDesc, name string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	m := c.methods[name]
	if m.stream == nil {
		return nil, status.Errorf(codes.Unimplemented, "unknown method %s", name)
	}
	return newStream(ctx, m), nil
}

func incoming(ctx context.Context) context.Context {
	md, _ := metadata.FromOutgoingContext(ctx)
	return metadata.NewIncomingContext(metadata.NewOutgoingContext(ctx, nil), md)
}

// encode returns the wire format of a request. A request that a network would not carry, such as
// one with invalid UTF-8 or nil elements, therefore never reaches a handler as it is.
func encode(request any) ([]byte, error) {
	wire, err := proto.Marshal(request.(proto.Message))
	if err != nil {
		return nil, status.Errorf(codes.Internal, "encoding the request: %v", err)
	}
	return wire, nil
}

func decode(into any, wire []byte) error {
	if err := proto.Unmarshal(wire, into.(proto.Message)); err != nil {
		return status.Errorf(codes.Internal, "decoding the request: %v", err)
	}
	return nil
}

// shallowCopy overwrites the first message with the fields of the second one.
func shallowCopy(to, from any) {
	proto.Reset(to.(proto.Message))
	dst := to.(proto.Message).ProtoReflect()
	from.(proto.Message).ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		dst.Set(f, v)
		return true
	})
}

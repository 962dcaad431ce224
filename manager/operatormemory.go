package manager

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden"
	"warden/api"
	"warden/door"
	"warden/internal/fairshare"
)

// Limits on the memory that one operator's calls hold at a manager.
const (
	// readsPerOperator limits the requests that are arriving. gRPC does not tell the size of a
	// request before it has read the whole request.
	readsPerOperator = 4
	requestBytesMax  = 64 << 20 // decoded requests of calls in progress
	replyBytesMax    = 16 << 20 // replies that the client has not read
	// smallBytes is the size up to which a message is not counted, so that an operator whose share
	// is used up can still make ordinary changes. The limit on calls bounds such messages.
	smallBytes = 4 << 10
	// memoryPatience is how long a request waits for the operator's other calls.
	memoryPatience = 30 * time.Second
)

// callMemory gives each operator a share of the manager's memory. A call that exceeds the share
// waits, and delays no other operator. Safe for concurrent use.
type callMemory struct{ reads, requests, replies fairshare.Limit }

func newCallMemory() *callMemory {
	return &callMemory{reads: fairshare.Limit{Each: readsPerOperator}, requests: fairshare.Limit{Each: requestBytesMax},
		replies: fairshare.Limit{Each: replyBytesMax}}
}

// meter returns a handler that runs its call within the operator's share. A server that uses
// bytesCodec needs this for each of its handlers.
func (m *callMemory) meter(run grpc.StreamHandler) grpc.StreamHandler {
	return func(server any, stream grpc.ServerStream) error {
		c, err := door.ConnOf(stream.Context())
		if err != nil {
			return api.Error(err)
		}
		// A goroutine of the handler may still be in RecvMsg when the handler returns, so a context
		// releases the request.
		running, end := context.WithCancel(context.Background())
		defer end()
		return run(server, &meteredStream{ServerStream: stream, memory: m, who: c.Operator, conn: c.Context(), running: running})
	}
}

// meteredStream encodes and decodes the messages of one call within the operator's share.
type meteredStream struct {
	grpc.ServerStream
	memory  *callMemory
	who     door.Operator
	conn    context.Context // ends with the connection
	running context.Context // ends when the handler returns
	begun   bool            // the first message was awaited
}

// RecvMsg counts the first message until the call ends. A later message is counted only while it
// is decoded, because a terminal may send nothing for hours.
func (s *meteredStream) RecvMsg(m any) error {
	first := !s.begun
	if s.begun = true; first {
		done, err := s.await(&s.memory.reads, 1)
		if err != nil {
			return err
		}
		defer done()
	}
	var raw []byte
	if err := s.ServerStream.RecvMsg(&raw); err != nil {
		return err
	}
	defer clear(raw) // It may hold a secret's value.
	const op = "reading the request"
	message := m.(proto.Message)
	size := decodedSize(raw, message.ProtoReflect().Descriptor(), 0)
	if _, is := m.(*api.ListRequest); is {
		size += warden.MessageMax // The manager builds the whole reply before SendMsg can count it.
	}
	switch {
	case size > requestBytesMax:
		err := warden.Errorf(warden.CodeTooLarge, op, "it has so many fields that it would take more than %d MiB of memory", requestBytesMax>>20)
		return api.Error(warden.Hint(err, "split it into several requests"))
	case size > smallBytes:
		release, err := s.await(&s.memory.requests, size)
		if err != nil {
			return err
		}
		if first {
			context.AfterFunc(s.running, release)
		} else {
			defer release()
		}
	}
	if proto.Unmarshal(raw, message) != nil {
		return api.Error(warden.Errorf(warden.CodeInvalid, op, "it cannot be parsed"))
	}
	return nil
}

// await waits for a part of the operator's share. Errors: CodeLimited.
func (s *meteredStream) await(limit *fairshare.Limit, n int64) (release func(), err error) {
	ctx, cancel := context.WithTimeout(s.Context(), memoryPatience)
	defer cancel()
	if release, err = limit.Wait(ctx, s.who.Share(), n); err != nil {
		err = warden.Errorf(warden.CodeLimited, "accepting the call",
			"other calls of operator %s use up the operator's share of this manager's memory", s.who.Name)
		return nil, api.Error(warden.Hint(err, "wait until other commands have ended"))
	}
	return release, nil
}

// SendMsg counts a message until gRPC has written or dropped it, which can be after the end of the
// call.
func (s *meteredStream) SendMsg(m any) error {
	message, sent := m.(proto.Message), func() {}
	if size := proto.Size(message); size > smallBytes {
		release, err := s.memory.replies.Wait(s.Context(), s.who.Share(), min(int64(size), replyBytesMax))
		if err != nil {
			return api.Error(warden.Recode(warden.CodeTimeout, "sending the reply", err))
		}
		// gRPC does not free the buffers of a connection that has closed.
		stop := context.AfterFunc(s.conn, release)
		sent = func() { stop(); release() }
	}
	raw, err := proto.Marshal(message)
	if err != nil {
		sent()
		return api.Error(warden.Recode(warden.CodeInternal, "sending the reply", err))
	}
	err = s.ServerStream.SendMsg(mem.NewBuffer(&raw, whenFreed(sent)))
	// gRPC drops a message without freeing it if the call is cancelled while the message is queued.
	if s.Context().Err() != nil {
		sent()
	}
	return err
}

// whenFreed is a pool for one buffer. Its only job is to report when gRPC frees that buffer. gRPC
// ignores the pool of a buffer of up to 1 KiB.
type whenFreed func()

func (whenFreed) Get(n int) *[]byte { return new(make([]byte, n)) }
func (f whenFreed) Put(*[]byte)     { f() }

// bytesCodec leaves the encoding of messages to meteredStream.
type bytesCodec struct{}

func (bytesCodec) Name() string { return "proto" }

func (bytesCodec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{v.(mem.Buffer)}, nil
}

func (bytesCodec) Unmarshal(data mem.BufferSlice, v any) error {
	*v.(*[]byte) = data.Materialize()
	return nil
}

// decodedSize estimates the bytes that a message takes once it is decoded. Two bytes on the wire
// can become a struct of a hundred. The estimate ends where the message is malformed. Pure.
func decodedSize(raw []byte, of protoreflect.MessageDescriptor, depth int) int64 {
	const structBytes, fieldBytes, depthMax = 128, 16, 100
	if depth > depthMax {
		return requestBytesMax
	}
	size := int64(structBytes)
	for len(raw) > 0 {
		number, kind, n := protowire.ConsumeField(raw)
		if n < 0 {
			break
		}
		switch field := of.Fields().ByNumber(number); {
		case field == nil || kind != protowire.BytesType:
			size += int64(n)
		case field.Message() != nil:
			_, _, tag := protowire.ConsumeTag(raw)
			value, _ := protowire.ConsumeBytes(raw[tag:])
			size += decodedSize(value, field.Message(), depth+1)
		case field.IsPacked():
			size += 8 * int64(n)
		default:
			size += fieldBytes + int64(n)
		}
		raw = raw[n:]
	}
	return size
}

package api

import (
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
)

// ReuseTransferData returns an option for one call that receives TransferOutput. It saves
// allocating and copying memory for each message, which takes longer than decrypting the data.
//
// A message's Data stays valid while the next message with data is received. Any Recv after that
// may overwrite it, even one that returns no data.
func ReuseTransferData() grpc.CallOption {
	return grpc.ForceCodecV2(&transferCodec{CodecV2: encoding.GetCodecV2(proto.Name)})
}

// transferCodec alternates between two buffers for messages that have no field but Data.
type transferCodec struct {
	encoding.CodecV2
	next, last []byte
}

// Unmarshal implements encoding.CodecV2.
func (c *transferCodec) Unmarshal(message mem.BufferSlice, v any) error {
	const dataField = 1
	if out, is := v.(*TransferOutput); is {
		c.next = slices.Grow(c.next[:0], message.Len())[:message.Len()]
		message.CopyTo(c.next)
		if number, kind, n := protowire.ConsumeTag(c.next); number == dataField && kind == protowire.BytesType {
			if data, size := protowire.ConsumeBytes(c.next[n:]); len(data) > 0 && n+size == len(c.next) {
				*out = TransferOutput{Data: data}
				c.next, c.last = c.last, c.next
				return nil
			}
		}
	}
	return c.CodecV2.Unmarshal(message, v)
}

package api

import (
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
)

// ReuseTransferData returns an option for one call that receives TransferOutput. The field Data of
// a message is then valid only until the second message with data after it arrives. Otherwise each
// megabyte would be copied twice, and once into new memory, which takes longer than decrypting it.
func ReuseTransferData() grpc.CallOption {
	return grpc.ForceCodecV2(&transferCodec{CodecV2: encoding.GetCodecV2(proto.Name)})
}

// transferCodec decodes the messages that have only data into two buffers, in turn.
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

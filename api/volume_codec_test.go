package api_test

import (
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"warden/api"
)

// Each message is decoded as usual, and its data outlasts the next message with data.
func TestReusedTransferData(t *testing.T) {
	codec := api.ReuseTransferData().(grpc.ForceCodecV2CallOption).CodecV2
	var sentLast, gotLast *api.TransferOutput
	for _, sent := range []*api.TransferOutput{{Data: []byte("first")}, {}, {Warning: "between"}, {Data: []byte("other")},
		{Data: []byte("third")}, {Data: []byte("both"), Copied: 1}, {Data: []byte("a longer one")}} {
		encoded, _ := proto.Marshal(sent)
		half, got := len(encoded)/2, &api.TransferOutput{}
		err := codec.Unmarshal(mem.BufferSlice{mem.SliceBuffer(encoded[:half]), mem.SliceBuffer(encoded[half:])}, got)
		if err != nil || !proto.Equal(got, sent) || !proto.Equal(gotLast, sentLast) {
			t.Fatalf("Unmarshal(%v) = %v, %v; the message before is %v, want %v", sent, got, err, gotLast, sentLast)
		}
		if len(sent.Data) > 0 {
			sentLast, gotLast = sent, got
		}
	}
	if err := codec.Unmarshal(mem.BufferSlice{mem.SliceBuffer("\x0a\x05cut")}, &api.TransferOutput{}); err == nil {
		t.Error("Unmarshal(a cut message) = nil, want an error")
	}
}

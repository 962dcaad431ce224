package main

import (
	"iter"
	"slices"
	"strings"
	"sync"
	"unique"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/runtime/protoiface"

	"warden/api"
	"warden/network"
)

// Thousands of simulated nodes share two processors, so they cannot each decode the network state.
// They keep it encoded, share equal copies, and decode a copy when somebody asks about it.

// piece is an encoded api.NetworkScope, with the fields that come before its entries.
type piece struct {
	scope          string
	index          uint64
	whole, dropped bool
	encoded        unique.Handle[string]
}

// skimmedSet takes the place of an api.NetworkSet in RecvMsg. It decodes no entries.
type skimmedSet struct {
	protoreflect.Message
	index  uint64
	size   int
	pieces []piece
}

func (m *skimmedSet) ProtoReflect() protoreflect.Message { return m }

func (m *skimmedSet) ProtoMethods() *protoiface.Methods {
	return &protoiface.Methods{Unmarshal: func(in protoiface.UnmarshalInput) (protoiface.UnmarshalOutput, error) {
		m.size = len(in.Buf)
		for name, value := range fields(new(api.NetworkSet), in.Buf) {
			switch name {
			case "index":
				m.index, _ = protowire.ConsumeVarint(value)
			case "scopes":
				m.pieces = append(m.pieces, skim(value))
			}
		}
		return protoiface.UnmarshalOutput{Flags: protoiface.UnmarshalInitialized}, nil
	}}
}

func skim(encoded []byte) piece {
	// Make copies the bytes if they are new.
	p := piece{encoded: unique.Make(unsafe.String(unsafe.SliceData(encoded), len(encoded)))}
	for name, value := range fields(new(api.NetworkScope), encoded) {
		switch name {
		case "id":
			p.scope = string(value)
		case "index":
			p.index, _ = protowire.ConsumeVarint(value)
		case "whole":
			p.whole = true
		case "dropped":
			p.dropped = true
		default:
			return p
		}
	}
	return p
}

// fields yields the name and the encoded value of each field of a well-formed message.
func fields(like proto.Message, encoded []byte) iter.Seq2[protoreflect.Name, []byte] {
	return func(yield func(protoreflect.Name, []byte) bool) {
		for len(encoded) > 0 {
			number, kind, n := protowire.ConsumeField(encoded)
			value := encoded[protowire.SizeTag(number):n]
			if kind == protowire.BytesType {
				value, _ = protowire.ConsumeBytes(value)
			}
			if !yield(like.ProtoReflect().Descriptor().Fields().ByNumber(number).Name(), value) {
				return
			}
			encoded = encoded[n:]
		}
	}
}

// scopeCopy is one version of a scope: an earlier version, and one more piece.
type scopeCopy struct {
	earlier *scopeCopy
	last    piece
	once    sync.Once // fills content
	content scopeContent
}

// scopeContent is what the benchmark needs of a decoded scope.
type scopeContent struct {
	greeting *api.NetworkAck
	peers    int
	ready    int // tasks
	served   int // services with a ready task
}

// sharedCopies maps a copyName to its *scopeCopy.
var sharedCopies sync.Map

// copyName identifies a version of a scope that is the same for all nodes.
type copyName struct {
	manager, scope string
	index          uint64
}

// with returns the version that follows c, which may be nil.
func (c *scopeCopy) with(p piece, manager string) *scopeCopy {
	if p.whole {
		c = nil
	}
	next := &scopeCopy{earlier: c, last: p}
	// Each node has its own selection of the tasks behind published ports.
	if p.index == 0 || strings.HasPrefix(p.scope, network.PortsScope("")) {
		return next
	}
	shared, _ := sharedCopies.LoadOrStore(copyName{manager, p.scope, p.index}, next)
	return shared.(*scopeCopy)
}

// read returns the content of the copy. The first call decodes all pieces, as a real node does.
func (c *scopeCopy) read() scopeContent {
	c.once.Do(func() {
		var pieces []piece
		for at := c; at != nil; at = at.earlier {
			pieces = append(pieces, at.last)
		}
		var state network.State
		for _, p := range slices.Backward(pieces) {
			in := new(api.NetworkScope)
			err := proto.Unmarshal([]byte(p.encoded.Value()), in)
			if err == nil {
				_, err = state.Take(&api.NetworkSet{Scopes: []*api.NetworkScope{in}})
			}
			if err != nil {
				panic(err)
			}
		}
		scope, served := state.Scopes[c.last.scope], map[string]bool{}
		for _, t := range scope.Tasks {
			if t.Ready {
				c.content.ready++
				served[t.ServiceId] = true
			}
		}
		c.content.greeting, c.content.peers, c.content.served = state.Greeting(), len(scope.Peers), len(served)
	})
	return c.content
}

package backupfile

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"reflect"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden"
	"warden/api"
)

// Anybody can encrypt a file to a recipient, and two bytes of protobuf can decode to a struct of
// hundreds of bytes. This file estimates the memory of each message before the message is decoded.

const (
	// A state may take memoryBase, and memoryPerByte for each of its bytes so far. The base covers
	// the densest record that the store accepts. TestRealStatesAreFarFromTheLimit has real ratios.
	memoryBase    = 32 << 20
	memoryPerByte = 24

	// Estimates in bytes, beyond the content and the struct of a message.
	recordCost = 256 // a record's place in the tables
	// an element of a list or a map, with spare capacity and an entry in an index
	elementCost  = 48
	firstKeyCost = 320 // the first entry of a map, which allocates room for eight
)

// meter passes on the stream of a state, and fails before a message that exceeds the allowance.
type meter struct {
	from *bufio.Reader
	next bytes.Buffer // the part of the checked message that was not read yet

	header     *api.SnapshotHeader // nil before the first message
	objects    uint64              // the number of objects so far
	size, cost int64               // of all messages so far, in bytes
	exceeded   error
}

func (m *meter) Read(p []byte) (int, error) {
	if m.next.Len() == 0 && m.exceeded == nil {
		if err := m.fill(); err != nil {
			return 0, err
		}
	}
	if m.exceeded != nil {
		return 0, m.exceeded
	}
	return m.next.Read(p)
}

// fill reads and charges one message.
func (m *meter) fill() error {
	size, err := binary.ReadUvarint(m.from)
	if err != nil {
		return err
	}
	m.next.Reset()
	m.next.Write(binary.AppendUvarint(m.next.AvailableBuffer(), size))
	if size > warden.MessageMax { // The decoder refuses this size.
		return nil
	}
	start := m.next.Len()
	if _, err := io.CopyN(&m.next, m.from, int64(size)); err != nil {
		return io.ErrUnexpectedEOF
	}
	body, of := m.next.Bytes()[start:], shapes().result
	if m.header == nil {
		of = shapes().header
	} else if m.objects < m.header.Objects {
		of, m.objects = shapes().object, m.objects+1
	}
	m.size, m.cost = m.size+int64(size), m.cost+recordCost+int64(size)+of.cost(body)
	if m.cost > memoryBase+memoryPerByte*m.size {
		m.exceeded = inconsistent("%d KiB of its state would take %d MiB of memory, which is far more than the records of a cluster take",
			m.size>>10, m.cost>>20)
	} else if m.header == nil {
		m.header = &api.SnapshotHeader{}
		return proto.Unmarshal(body, m.header)
	}
	return nil
}

// shape says what a type of message allocates.
type shape struct {
	size   int64 // of the struct
	fields map[protowire.Number]field
}

type field struct {
	message              *shape // of the field, or of a map's values; nil for other types
	isList, isMap, packs bool
}

var shapes = sync.OnceValue(func() (s struct{ header, object, result *shape }) {
	known := map[protoreflect.FullName]*shape{}
	s.header = shapeOf(new(api.SnapshotHeader).ProtoReflect(), known)
	s.object = shapeOf(new(api.Object).ProtoReflect(), known)
	s.result = shapeOf(new(api.StoredResult).ProtoReflect(), known)
	return s
})

// shapeOf returns the shape of the type of m. known has the shapes that were made so far.
func shapeOf(m protoreflect.Message, known map[protoreflect.FullName]*shape) *shape {
	d := m.Descriptor()
	if s := known[d.FullName()]; s != nil {
		return s
	}
	s := &shape{size: int64(reflect.TypeOf(m.Interface()).Elem().Size()), fields: map[protowire.Number]field{}}
	known[d.FullName()] = s
	for i := range d.Fields().Len() {
		fd := d.Fields().Get(i)
		f := field{isList: fd.IsList(), isMap: fd.IsMap(), packs: fd.IsPacked()}
		switch {
		case f.isMap && fd.MapValue().Message() != nil:
			value := shapeOf(m.NewField(fd).Map().NewValue().Message(), known)
			f.message = &shape{size: value.size, fields: map[protowire.Number]field{fd.MapValue().Number(): {message: value}}}
		case f.isMap || fd.Message() == nil:
		case f.isList:
			f.message = shapeOf(m.NewField(fd).List().NewElement().Message(), known)
		default:
			f.message = shapeOf(m.NewField(fd).Message(), known)
		}
		s.fields[fd.Number()] = f
	}
	return s
}

// cost estimates the bytes that decoding allocates, apart from the content of strings. Like the
// decoder, it stops at a malformed field.
func (s *shape) cost(body []byte) int64 {
	cost, lastMap := s.size, protowire.Number(0)
	for len(body) > 0 {
		number, wire, n := protowire.ConsumeField(body)
		if n < 0 {
			break
		}
		f, content := s.fields[number], []byte(nil)
		if wire == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(body)
			content, _ = protowire.ConsumeBytes(body[tag:])
		}
		switch {
		case f.packs: // Each byte may be a number of 64 bits, in a list with spare capacity.
			cost += 16 * int64(n)
		case f.isMap && number != lastMap:
			cost, lastMap = cost+firstKeyCost, number
		case f.isList && f.message == nil && len(content) == 0: // No index has an empty key.
			cost += elementCost / 2
		case f.isMap || f.isList:
			cost += elementCost
		}
		if f.message != nil {
			cost += f.message.cost(content)
		}
		body = body[n:]
	}
	return cost
}

package auditlog

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"os"
	"slices"

	"warden/audit"
)

// A block consists of the length of its sealed part and its number of records, in 4 bytes each, and
// the sealed part. The plaintext is the lowest and the highest time of the records, in 8 bytes
// each, and then the lines, each with a line feed. The segment's key seals the block, and binds it
// to its first record and its number of records. All integers are big-endian.
const (
	frameBytes = 8
	timesBytes = 16
	blockBytes = 64 << 10 // a block takes no further line once it has this size
	// blockBytesMax bounds a sealed block. 1 KiB is enough for the times and the seal.
	blockBytesMax = blockBytes + audit.LineMax + 1<<10
)

// block is the plaintext of a run of consecutive records.
type block struct {
	first, count uint64
	minNs, maxNs int64
	lines        []byte // each line ends with a line feed
	scratch      []byte // memory that write uses again
}

func (b *block) last() uint64 { return b.first + b.count - 1 }

// emptied returns an empty block that uses the memory of b.
func (b *block) emptied() block { return block{lines: b.lines[:0], scratch: b.scratch} }

// add appends a record with the time ns.
func (b *block) add(line []byte, ns int64) {
	if b.count == 0 {
		b.minNs, b.maxNs = ns, ns
	}
	b.count++
	b.minNs, b.maxNs = min(b.minNs, ns), max(b.maxNs, ns)
	b.lines = append(append(b.lines, line...), '\n')
}

// each calls fn for those records of the block that have a number between from and to. The lines
// have no line feed.
func (b *block) each(from, to uint64, fn func(number uint64, line []byte) error) error {
	rest := b.lines
	for n := b.first; n <= min(to, b.last()); n++ {
		var line []byte
		if line, rest, _ = bytes.Cut(rest, []byte{'\n'}); n < from {
			continue
		}
		if err := fn(n, slices.Clip(line)); err != nil {
			return err
		}
	}
	return nil
}

// grow adds the records of the block up to the number to to the tree, which must end just before
// the block.
func (b *block) grow(tree *audit.Tree, to uint64) {
	_ = b.each(0, to, func(_ uint64, line []byte) error { tree.Append(line); return nil })
}

func blockAAD(first, count uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(make([]byte, 0, 16), first), count)
}

// write seals b, writes it at offset, and extends the segment. It returns the offset after b.
func (s *segment) write(f File, offset int64, b *block) (int64, error) {
	plain := binary.BigEndian.AppendUint64(b.scratch[:0], uint64(b.minNs))
	plain = binary.BigEndian.AppendUint64(plain, uint64(b.maxNs))
	plain = append(plain, b.lines...)
	sealed, err := s.key.Seal(plain, blockAAD(b.first, b.count))
	if err != nil {
		return offset, err
	}
	frame := binary.BigEndian.AppendUint32(plain[:0], uint32(len(sealed)))
	frame = binary.BigEndian.AppendUint32(frame, uint32(b.count))
	b.scratch = append(frame, sealed...)
	if _, err := f.WriteAt(b.scratch, offset); err != nil {
		return offset, err
	}
	s.include(b)
	return offset + int64(frameBytes+len(sealed)), nil
}

// include makes b the last block of the segment.
func (s *segment) include(b *block) {
	s.Last, s.good = b.last(), b.last()
	s.MinNs, s.MaxNs = min(s.MinNs, b.minNs), max(s.MaxNs, b.maxNs)
}

// position is the place of a block in a file.
type position struct {
	offset int64
	first  uint64 // the number of the block's first record
}

// reader reads the blocks of a segment in order.
type reader struct {
	segment *segment
	in      *bufio.Reader
	at      position // of the next block
	block   block    // the result of next
}

// reader returns a reader that starts at or before the record from.
func (s *segment) reader(f File, from uint64) *reader {
	at := position{headerBytes, s.first}
	if p := s.resume.Load(); p != nil && p.first <= from {
		at = *p
	}
	return &reader{segment: s, at: at, in: bufio.NewReaderSize(io.NewSectionReader(f, at.offset, math.MaxInt64-at.offset), frameBytes+blockBytesMax)}
}

// frame returns the lengths of the next block without consuming anything.
func (r *reader) frame() (size int, count uint64, err error) {
	b, err := r.in.Peek(frameBytes)
	if err != nil {
		return 0, 0, r.short(err)
	}
	length, records := binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:])
	if length > blockBytesMax || records == 0 || records > length {
		return 0, 0, damaged("the block at byte %d has an impossible length", r.at.offset)
	}
	return frameBytes + int(length), uint64(records), nil
}

func (r *reader) short(err error) error {
	if errors.Is(err, io.EOF) {
		return damaged("the file ends before the record %d", r.at.first)
	}
	return err
}

// skipTo skips the blocks before the record number without opening them. A wrong length in a
// skipped block makes the next call of next fail.
func (r *reader) skipTo(number uint64) error {
	for {
		size, count, err := r.frame()
		if err != nil || r.at.first+count > number {
			return err
		}
		if err := r.skip(size, count); err != nil {
			return err
		}
	}
}

// next reads and opens the next block.
func (r *reader) next() error {
	size, count, err := r.frame()
	if err != nil {
		return err
	}
	sealed, err := r.in.Peek(size)
	if err != nil {
		return r.short(err)
	}
	plain, err := r.segment.key.Open(sealed[frameBytes:], blockAAD(r.at.first, count))
	if err != nil || len(plain) < timesBytes {
		return damaged("the block at byte %d does not authenticate", r.at.offset)
	}
	r.block = block{
		first: r.at.first, count: count, lines: plain[timesBytes:],
		minNs: int64(binary.BigEndian.Uint64(plain)), maxNs: int64(binary.BigEndian.Uint64(plain[8:])),
	}
	return r.skip(size, count)
}

// skip moves past the next block.
func (r *reader) skip(size int, count uint64) error {
	if _, err := r.in.Discard(size); err != nil {
		return r.short(err)
	}
	r.at = position{r.at.offset + int64(size), r.at.first + count}
	return nil
}

// unreadable is an error of a segment's file, in contrast to an error of the caller.
type unreadable struct{ error }

// blocks calls fn for each block of s that has records between from and to. It returns the error of
// ctx or fn, or an unreadable.
func (l *Log) blocks(ctx context.Context, s *segment, from, to uint64, fn func(*block) error) error {
	f, err := l.cfg.Files.Open(segmentName(s.first), os.O_RDONLY)
	if err != nil {
		return unreadable{err}
	}
	defer f.Close()
	r := s.reader(f, from)
	if err := r.skipTo(from); err != nil {
		return unreadable{err}
	}
	opened := position{headerBytes, s.first}
	defer func() { s.resume.Store(&opened) }()
	for r.at.first <= to {
		if err := ctx.Err(); err != nil {
			return err
		}
		at := r.at
		if err := r.next(); err != nil {
			return unreadable{err}
		}
		opened = at
		if err := fn(&r.block); err != nil {
			return err
		}
	}
	return nil
}

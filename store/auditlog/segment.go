package auditlog

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strconv"
	"strings"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/internal/keyset"
)

// A segment file begins with two slots, and blocks follow them (see block.go). Each slot holds a
// copy of the header: its length in 2 bytes, the sealed header, and zeros. The header is rewritten
// in place, one slot after the other, so a crash leaves at least one valid copy.
const (
	slotBytes     = 4096
	headerBytes   = 2 * slotBytes
	segmentSuffix = ".seg"
	tmpSuffix     = ".tmp" // marks a segment that is not complete yet
)

// header is the part of a segment that the Sealer seals.
type header struct {
	Key   []byte `json:"key"`   // the keyset that seals the blocks
	Start []byte `json:"start"` // the api.AuditTree over all earlier records
	// Last is the number of the last record. The file may have further bytes, which are ignored.
	// Last and the times are 0 on disk while records are appended.
	Last  uint64 `json:"last"`
	MinNs int64  `json:"min_ns"`
	MaxNs int64  `json:"max_ns"`
}

// segment describes one file. Log.disk guards the fields that change, so readers work on a copy.
type segment struct {
	header
	first uint64 // the number of the first record, which is also the name of the file
	good  uint64 // the last record that is readable; at most Last
	key   keyset.Set
	dirty bool // the header on disk is out of date
	trim  bool // the blocks after the record Last are to be cut off
	// endUnknown is true if an I/O error stopped the search for the last record. The file may have
	// records after Last, so the header on disk must not get this value of Last.
	endUnknown bool
	// resume is the block that was read last, so that the next read need not search the file.
	resume *atomic.Pointer[position]
}

// newSegment returns an empty segment with a fresh key that continues the tree start.
func newSegment(start *audit.Tree) (*segment, error) {
	key, err := keyset.New()
	if err != nil {
		return nil, err
	}
	s := &segment{first: start.Size() + 1, good: start.Size(), key: key, resume: new(atomic.Pointer[position])}
	s.Last, s.MinNs, s.MaxNs = start.Size(), math.MaxInt64, math.MinInt64
	if s.Key, err = key.Bytes(); err != nil {
		return nil, err
	}
	s.Start, err = proto.Marshal(start.Message())
	return s, err
}

// start returns the tree over the records before the segment.
func (h *header) start() (audit.Tree, error) {
	var m api.AuditTree
	if proto.Unmarshal(h.Start, &m) != nil {
		return audit.Tree{}, damaged("the tree in its header does not parse")
	}
	return audit.TreeOf(&m)
}

func segmentName(first uint64) string { return fmt.Sprintf("%020d%s", first, segmentSuffix) }

// parseName is the inverse of segmentName.
func parseName(name string) (first uint64, ok bool) {
	first, err := strconv.ParseUint(strings.TrimSuffix(name, segmentSuffix), 10, 62)
	return first, err == nil && first > 0 && name == segmentName(first)
}

func damaged(why string, args ...any) error {
	return warden.Errorf(warden.CodeCorrupt, "", why, args...)
}

// aad binds a header to the format, the cluster, the node and the name of its file.
func (l *Log) aad(first uint64) []byte {
	return fmt.Appendf(nil, "warden auditlog 1 %q %q %d", l.cfg.ClusterID, l.cfg.NodeID, first)
}

// slot is one copy of a header. plain is nil if the copy is damaged.
type slot struct{ sealed, plain []byte }

func (l *Log) readSlots(f File, first uint64) (slots [2]slot, err error) {
	b := make([]byte, headerBytes)
	if _, err := f.ReadAt(b, 0); err != nil && err != io.EOF {
		return slots, err
	}
	for i := range slots {
		s := b[i*slotBytes:][:slotBytes]
		slots[i].sealed = s[2:min(2+int(binary.BigEndian.Uint16(s)), slotBytes)]
		if plain, err := l.cfg.Sealer.Open(slots[i].sealed, l.aad(first)); err == nil {
			slots[i].plain = plain
		}
	}
	return slots, nil
}

// readSegment reads the header of a file. It marks the segment as dirty if the two copies differ.
// If the segment was never finished, Last is 0.
func (l *Log) readSegment(first uint64) (*segment, error) {
	f, err := l.cfg.Files.Open(segmentName(first), os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	slots, err := l.readSlots(f, first)
	if err != nil {
		return nil, err
	}
	plain := slots[0].plain
	if plain == nil {
		plain = slots[1].plain
	}
	s := &segment{first: first, dirty: !bytes.Equal(slots[0].plain, slots[1].plain), resume: new(atomic.Pointer[position])}
	if json.Unmarshal(plain, &s.header) != nil {
		return nil, damaged("its header does not authenticate under this manager's key")
	}
	if start, err := s.start(); err != nil || start.Size() != first-1 {
		return nil, damaged("the tree in its header does not fit its name")
	}
	s.good = s.Last
	s.key, err = keyset.Parse(s.Key)
	return s, err
}

// sealHeader returns the content of a slot.
func (l *Log) sealHeader(first uint64, h header) ([]byte, error) {
	plain, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}
	sealed, err := l.cfg.Sealer.Seal(plain, l.aad(first))
	if err != nil {
		return nil, err
	}
	if len(sealed) > slotBytes-2 {
		return nil, warden.Errorf(warden.CodeInternal, "", "the header has %d bytes", len(sealed))
	}
	b := make([]byte, slotBytes)
	binary.BigEndian.PutUint16(b, uint16(len(sealed)))
	copy(b[2:], sealed)
	return b, nil
}

// publish writes both copies of the header into the temporary file f, syncs the file, and gives the
// file its final name.
func (l *Log) publish(f File, tmp string, first uint64, h header) error {
	b, err := l.sealHeader(first, h)
	if err != nil {
		return err
	}
	if _, err := f.WriteAt(append(b, b...), 0); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	return l.cfg.Files.Rename(tmp, segmentName(first))
}

// rewriteHeader replaces both copies of a file's header with h, sealed under the primary key.
func (l *Log) rewriteHeader(f File, first uint64, h header) error {
	slots, err := l.readSlots(f, first)
	if err != nil {
		return err
	}
	b, err := l.sealHeader(first, h)
	if err != nil {
		return err
	}
	order := []int64{slotBytes, 0}
	if slots[0].plain == nil { // The only valid copy must be replaced last.
		order = []int64{0, slotBytes}
	}
	for _, at := range order {
		if _, err := f.WriteAt(b, at); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return err
		}
	}
	return nil
}

// finish brings the file of a dirty segment up to date. The blocks must be synced already.
func (l *Log) finish(s *segment) error {
	f, err := l.cfg.Files.Open(segmentName(s.first), os.O_RDWR)
	if errors.Is(err, os.ErrNotExist) {
		l.lose(s, s.first-1, err)
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	h := s.header
	if s.endUnknown {
		h = header{Key: s.Key, Start: s.Start}
	}
	if err := l.rewriteHeader(f, s.first, h); err != nil {
		return err
	}
	if s.trim {
		// A damaged file keeps its bytes.
		if r := s.reader(f, s.Last); r.skipTo(s.Last) == nil && r.next() == nil {
			if err := errors.Join(f.Truncate(r.at.offset), f.Sync()); err != nil {
				return err
			}
		}
	}
	s.dirty, s.trim = false, false
	return nil
}

// remove deletes a file. It first overwrites the header, so that the freed blocks do not hold the
// key of the segment.
func (l *Log) remove(name string) error {
	if f, err := l.cfg.Files.Open(name, os.O_RDWR); err == nil {
		if _, err := f.WriteAt(make([]byte, headerBytes), 0); err == nil {
			_ = f.Sync() // Only the result of Remove matters.
		}
		f.Close()
	}
	return l.cfg.Files.Remove(name)
}

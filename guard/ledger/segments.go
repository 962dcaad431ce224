package ledger

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/internal/durable"
)

// The chain is stored in segments. A segment is a file whose name is the number of its first entry.
// The file has a SHA-256 sum, followed by an api.CharterPart that leads from one whole charter to
// the next. Each file is written atomically.
const (
	chainDir = "chain"
	// segmentsMax is the number of segments at which they are merged, which drops unlisted specs.
	segmentsMax = 256
)

func (l *Ledger) segmentPath(first uint64) string {
	return filepath.Join(l.dir, chainDir, fmt.Sprintf("%012d", first))
}

// eachSegment calls f with the segments in order, and returns the paths of all files but the first.
func (l *Ledger) eachSegment(f func(*api.CharterPart) error) (later []string, err error) {
	files, err := os.ReadDir(filepath.Join(l.dir, chainDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	next := uint64(1)
	for _, file := range files {
		first, err := strconv.ParseUint(file.Name(), 10, 64)
		if err != nil { // a temporary file
			continue
		}
		path := l.segmentPath(first)
		if first > 1 {
			later = append(later, path)
		}
		if first < next { // An interrupted merge has left the file behind.
			continue
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		part, n := &api.CharterPart{}, len(guard.Hash{})
		if len(data) < n || guard.HashOf(data[:n]) != guard.Sum(data[n:]) || proto.Unmarshal(data[n:], part) != nil {
			return nil, warden.Errorf(warden.CodeCorrupt, "", "%s is damaged", path)
		}
		if err := f(part); err != nil {
			return nil, err
		}
		next += uint64(len(part.Entries))
	}
	return later, nil
}

// replay checks the stored chain, and returns its charter.
func (l *Ledger) replay(zone string) (*guard.Charter, error) {
	c := guard.New(zone)
	later, err := l.eachSegment(c.Take)
	l.segments = len(later) + 1
	return c, err
}

// store makes the step from the charter base to the charter next durable.
func (l *Ledger) store(base, next *guard.Charter, entries []*api.SignedEntry) (err error) {
	part, dir := &api.CharterPart{}, filepath.Join(l.dir, chainDir)
	var merged []string
	switch {
	case base.Length() == 0: // Any stored chain lacks the pin.
		l.segments = 0
		err = errors.Join(durable.MkdirPrivate(l.dir), durable.RemoveAll(dir), durable.MkdirPrivate(dir))
	case l.segments >= segmentsMax:
		merged, err = l.eachSegment(func(p *api.CharterPart) error {
			part.Entries = append(part.Entries, p.Entries...)
			return nil
		})
		// A write that reported a failure may still have stored entries after those of base.
		part.Entries = part.Entries[:min(uint64(len(part.Entries)), base.Length())]
		base = guard.New(base.Zone())
	}
	if err != nil {
		return err
	}
	part.Entries = append(part.Entries, entries...)
	// A spec that base has is stored again if the entries add its order, because they may have
	// removed the order before.
	for _, o := range next.AllOrders() {
		if base.Order(o.Hash) != o {
			part.Specs = append(part.Specs, o.Encoded)
		}
	}
	data, err := proto.Marshal(part)
	if err != nil {
		return err
	}
	if err := durable.WriteFile(l.segmentPath(base.Length()+1), append(guard.Sum(data).Bytes(), data...), 0o600); err != nil {
		return err
	}
	l.segments += 1 - len(merged)
	for _, path := range merged {
		_ = os.Remove(path) // The next merge tries again.
	}
	return nil
}

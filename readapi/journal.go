package readapi

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/durable"
)

const (
	journalFile = "view"
	headerBytes = 8
	// journalSlack is how many bytes of changes a journal may hold beyond the size of its full
	// copy.
	journalSlack = 1 << 20
)

// journal is the file that carries the view over a restart of the daemon. It holds a full copy and
// then the later changes, as records: the length and the CRC-32 of an api.ViewSet, both big-endian
// in 4 bytes, and the set. Changes are not synced, because no task outlives a crash of the host.
type journal struct {
	path string
	file *os.File // nil while the file does not hold the current view
	room int      // bytes of changes that may be added before the file is written anew
}

func appendRecord(b []byte, set *api.ViewSet) ([]byte, error) {
	data, err := proto.Marshal(set)
	b = binary.BigEndian.AppendUint32(b, uint32(len(data)))
	b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(data))
	return append(b, data...), err
}

func (j *journal) isFull() bool { return j.room < 0 }

// rewrite replaces the file with the sets of a full copy.
func (j *journal) rewrite(sets []*api.ViewSet) (err error) {
	j.close()
	var b []byte
	for _, set := range sets {
		if b, err = appendRecord(b, set); err != nil {
			return err
		}
	}
	j.room = len(b) + journalSlack
	if err := os.MkdirAll(filepath.Dir(j.path), 0o700); err != nil {
		return err
	}
	if err := durable.WriteFile(j.path, b, 0o600); err != nil {
		return err
	}
	j.file, err = os.OpenFile(j.path, os.O_WRONLY|os.O_APPEND, 0)
	return err
}

// add appends a change. After a failure it only counts the bytes, so that the next attempt to write
// a full copy comes no sooner than it would have.
func (j *journal) add(set *api.ViewSet) error {
	b, err := appendRecord(nil, set)
	if j.room -= len(b); err == nil && j.file != nil {
		_, err = j.file.Write(b)
	}
	return err
}

func (j *journal) close() {
	if j.file != nil {
		j.file.Close()
		j.file = nil
	}
}

// load passes the stored sets to apply. A missing file has none. A last record that is cut off is
// ignored, because a daemon may be killed while it writes. Errors: CodeCorrupt, and those of apply.
func (j *journal) load(apply func(*api.ViewSet) error) error {
	op := "reading " + j.path
	b, err := os.ReadFile(j.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return warden.Recode(warden.CodeCorrupt, op, err)
	}
	for len(b) >= headerBytes {
		size, sum := binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:])
		if b = b[headerBytes:]; size <= warden.MessageMax && int(size) > len(b) {
			break
		}
		set := &api.ViewSet{}
		if size > warden.MessageMax || crc32.ChecksumIEEE(b[:size]) != sum || proto.Unmarshal(b[:size], set) != nil {
			return warden.Errorf(warden.CodeCorrupt, op, "a record is damaged")
		}
		if err := apply(set); err != nil {
			return warden.Wrap(op, err)
		}
		b = b[size:]
	}
	return nil
}

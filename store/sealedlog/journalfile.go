package sealedlog

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"warden"
)

// The journal file has a fixed size and is written in place, so that a sync has no metadata to
// write. Each append writes one frame. Its fields, with their sizes in bytes, are big-endian:
//
//	4  CRC-32C of the next three fields, to tell a torn frame from one under another key
//	4  length of the body
//	8  epoch
//	   body, sealed for this epoch and offset: the entries' values in the format of log.db,
//	   each preceded by its length in 4 bytes
//	   zeros up to the next block, so that a torn write harms no earlier frame
//
// The frames of an epoch begin at offset 0, with the entry that follows the last entry of log.db.
// Frames of earlier epochs are ignored.
const (
	journalName  = "log.journal"
	journalBlock = 4 << 10
	journalBytes = 128 * journalBlock
	frameHeader  = 16
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (l *Log) journalPath() string { return filepath.Join(filepath.Dir(l.path), journalName) }

func (l *Log) frameAAD(epoch uint64, offset int) []byte {
	return l.owner.aad("journal", logKey(epoch), logKey(uint64(offset)))
}

// frameBytes returns the size of a frame with this body, including the padding.
func frameBytes(body []byte) int {
	return (frameHeader + len(body) + journalBlock - 1) / journalBlock * journalBlock
}

// sealFrame returns a frame that holds the values, or nil if the frame would not fit at offset.
// The frame is valid until the next call. The caller holds journal.mu.
func (l *Log) sealFrame(epoch uint64, offset int, values [][]byte) ([]byte, error) {
	size := 0
	for _, v := range values {
		size += 4 + len(v)
	}
	if offset+size > journalBytes {
		return nil, nil
	}
	if l.journal.buffer == nil {
		l.journal.buffer = new([]byte)
	}
	buffer := l.journal.buffer
	plain := slices.Grow((*buffer)[:0], size)
	for _, v := range values {
		plain = append(binary.BigEndian.AppendUint32(plain, uint32(len(v))), v...)
	}
	body, err := l.sealer.Seal(plain, l.frameAAD(epoch, offset))
	if err != nil || offset+frameBytes(body) > journalBytes {
		return nil, err
	}
	*buffer = append(plain, make([]byte, frameBytes(body))...)
	frame := (*buffer)[len(plain):]
	binary.BigEndian.PutUint32(frame[4:], uint32(len(body)))
	binary.BigEndian.PutUint64(frame[8:], epoch)
	end := frameHeader + copy(frame[frameHeader:], body)
	binary.BigEndian.PutUint32(frame, crc32.Checksum(frame[4:end], castagnoli))
	return frame, nil
}

// parseFrame parses the frame at the start of b, and reports whether it is intact. b must have at
// least frameHeader bytes.
func parseFrame(b []byte) (epoch uint64, body []byte, whole bool) {
	end := frameHeader + uint64(binary.BigEndian.Uint32(b[4:]))
	if end > uint64(len(b)) || binary.BigEndian.Uint32(b) != crc32.Checksum(b[4:end], castagnoli) {
		return 0, nil, false
	}
	return binary.BigEndian.Uint64(b[8:]), b[frameHeader:end], true
}

// readFrames returns the values in the frames of an epoch. Only the last frame may be torn. In
// epoch 0, log.db does not rely on the journal yet, so the file may be incomplete. Errors:
// CodeCorrupt, CodeInternal.
func (l *Log) readFrames(f *os.File, epoch uint64) (values [][]byte, err error) {
	b := make([]byte, journalBytes)
	n, err := io.ReadFull(f, b)
	if b = b[:n]; err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
		return nil, warden.Recode(warden.CodeInternal, "reading "+f.Name(), err)
	}
	if epoch > 0 && len(b) < journalBytes {
		return nil, corrupt(f.Name(), "the file was cut short: %d bytes of %d", len(b), journalBytes)
	}
	for offset, next := 0, 0; offset+journalBlock <= len(b); offset += journalBlock {
		of, body, whole := parseFrame(b[offset:])
		switch {
		case !whole || of < epoch:
			continue
		case of > epoch:
			return nil, corrupt(f.Name(), "it is newer than %s, which has lost a write or was copied earlier", logFile)
		case offset != next:
			return nil, corrupt(f.Name(), "the entries at byte %d are damaged", next)
		}
		plain, err := l.sealer.Open(body, l.frameAAD(epoch, offset))
		if err != nil {
			return nil, corrupt(f.Name(), "the entries at byte %d do not authenticate under this manager's key: they were changed or moved", offset)
		}
		for len(plain) > 0 {
			if len(plain) < 4 || uint64(len(plain)-4) < uint64(binary.BigEndian.Uint32(plain)) {
				return nil, corrupt(f.Name(), "the entries at byte %d are cut short", offset)
			}
			end := 4 + binary.BigEndian.Uint32(plain)
			values, plain = append(values, plain[4:end]), plain[end:]
		}
		next += frameBytes(body)
	}
	return values, nil
}

// createJournal creates an empty journal file, and syncs its blocks and its directory entry.
func createJournal(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(f.Truncate(journalBytes), overwrite(f), syncDir(filepath.Dir(path))); err != nil {
		return nil, errors.Join(err, f.Close(), os.Remove(path))
	}
	return f, nil
}

// writeFrame writes the frame at offset and syncs it to disk.
func writeFrame(f *os.File, frame []byte, offset int) error {
	if _, err := f.WriteAt(frame, int64(offset)); err != nil {
		return err
	}
	return syscall.Fdatasync(int(f.Fd()))
}

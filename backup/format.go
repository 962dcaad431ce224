// Package backup writes and reads the backups of a cluster, and runs a manager's schedule of
// backups. A backup is one age file with a manifest, the replicated state and the newest audit
// records. Every later version must read the format below.
//
// Package backupkey has the keys, and package control decides who may take a backup.
//
// Invariants:
//   - A backup is encrypted to the recipients in the state that it holds, and to nobody else.
//   - Open returns nothing of a file before it has read and checked the whole file.
//   - No check depends on the current time.
//
// # Format
//
// A backup is a binary age file (https://age-encryption.org/v1); a post-quantum key needs age 1.3.
// Its header has one more stanza, "-> warden-backup CLUSTER KEY...", so `head -n 2` shows which
// keys open it. A key's ID is the first 16 hexadecimal digits of the SHA-256 sum of its recipient's
// text.
//
// The plaintext is the line "warden-backup/1", then frames, then zeros up to a multiple of 64 KiB.
// A frame is one letter, the length of its body in four big-endian bytes, and a body of at most 1
// MiB. The constants from frameManifest on list the kinds. The state is an api.SnapshotHeader, each
// api.Object and each api.StoredResult, all length-delimited. It has no node key, DEK or unlock
// key. Nothing is compressed, because the size would then tell the role "backup" about the content.
package backup

import (
	"bufio"
	"encoding/binary"
	"io"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden"
)

const (
	// The plaintext begins with a line of magic and format. Frames follow, and then padding.
	magic  = "warden-backup/"
	format = 1

	// frameMax is the largest body of a frame, in bytes.
	frameMax = 1 << 20

	// chunk is the size of age's chunks. Zeros pad the plaintext to whole chunks. age returns the
	// same error for a truncated chunk and for a changed one. With the padding, a short chunk
	// always means that the file was cut short.
	chunk = 64 << 10
)

// A frame is one byte for its kind, the length of its body in four bytes, and the body. These are
// the kinds, in the order in which they appear.
const (
	frameManifest = 'M' // an api.BackupManifest
	frameState    = 'S' // a piece of the stream of state.View.Write; an empty piece ends the stream
	// frameTree begins a run of audit records with the api.AuditTree before the first of them. A
	// writer that meets a gap begins another run, and only the last run counts.
	frameTree   = 'T'
	frameRecord = 'R' // the line of an audit record
	frameEnd    = 'E' // why audit records are missing, or empty
)

// frameWriter writes the plaintext. After the first error, which stays in err, it writes nothing.
type frameWriter struct {
	to      io.Writer
	written int64
	head    [5]byte
	err     error
}

func newFrameWriter(to io.Writer) *frameWriter {
	w := &frameWriter{to: to}
	w.raw([]byte(magic + strconv.Itoa(format) + "\n"))
	return w
}

func (w *frameWriter) raw(p []byte) {
	if w.err == nil {
		_, w.err = w.to.Write(p)
		w.written += int64(len(p))
	}
}

func (w *frameWriter) frame(kind byte, body []byte) {
	w.raw(binary.BigEndian.AppendUint32(append(w.head[:0], kind), uint32(len(body))))
	w.raw(body)
}

func (w *frameWriter) message(kind byte, m proto.Message) {
	body, err := proto.Marshal(m)
	if err != nil {
		w.err = err
	}
	w.frame(kind, body)
}

// Write adds p to the stream of the state.
func (w *frameWriter) Write(p []byte) (int, error) {
	for piece := range slices.Chunk(p, frameMax) {
		w.frame(frameState, piece)
	}
	return len(p), w.err
}

// end writes the last frame and the padding.
func (w *frameWriter) end(gap string) error {
	w.frame(frameEnd, []byte(gap))
	w.raw(make([]byte, (chunk-w.written%chunk)%chunk))
	return w.err
}

// frameReader reads the plaintext.
type frameReader struct {
	from *bufio.Reader
	body []byte
}

// newFrameReader checks the first line of the plaintext.
func newFrameReader(plain io.Reader) (*frameReader, error) {
	r := &frameReader{from: bufio.NewReader(plain)}
	line, err := r.from.ReadSlice('\n')
	if err != nil && err != io.EOF && err != bufio.ErrBufferFull {
		return nil, err
	}
	number, ok := strings.CutPrefix(strings.TrimSuffix(string(line), "\n"), magic)
	switch n, err := strconv.Atoi(number); {
	case !ok || err != nil || n < 1:
		return nil, warden.Errorf(warden.CodeInvalid, "", "the file is encrypted with age, but its content is not a Warden backup")
	case n > format:
		return nil, newer("the file has format %d, and this version reads up to %d", n, format)
	}
	return r, nil
}

// next returns the next frame, which must have one of the kinds. The body is valid until the next
// call.
func (r *frameReader) next(kinds ...byte) (kind byte, body []byte, err error) {
	head, err := r.take(5)
	if err != nil {
		return 0, nil, err
	}
	kind, size := head[0], binary.BigEndian.Uint32(head[1:])
	if !slices.Contains(kinds, kind) || size > frameMax {
		return 0, nil, inconsistent("a frame of kind %+q with %d bytes is out of place", kind, size)
	}
	body, err = r.take(int(size))
	return kind, body, err
}

func (r *frameReader) take(n int) ([]byte, error) {
	r.body = slices.Grow(r.body[:0], n)[:n]
	_, err := io.ReadFull(r.from, r.body)
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		err = errCutShort
	}
	return r.body, err
}

// end reads the padding, and so makes age check the end of the file.
func (r *frameReader) end() error {
	rest, err := io.ReadAll(io.LimitReader(r.from, chunk))
	if err == nil && (len(rest) == chunk || slices.ContainsFunc(rest, func(b byte) bool { return b != 0 })) {
		return inconsistent("there is data after the last frame")
	}
	return err
}

// stateReader reads the stream of the state from its frames.
type stateReader struct {
	frames *frameReader
	piece  []byte
	err    error // io.EOF after the empty piece
}

func (s *stateReader) Read(p []byte) (int, error) {
	if len(s.piece) == 0 && s.err == nil {
		if _, s.piece, s.err = s.frames.next(frameState); s.err == nil && len(s.piece) == 0 {
			s.err = io.EOF
		}
	}
	if s.err != nil {
		return 0, s.err
	}
	n := copy(p, s.piece)
	s.piece = s.piece[n:]
	return n, nil
}

var errCutShort = warden.Hint(warden.Errorf(warden.CodeCorrupt, "", "the file is cut short"), "copy the file again, or use another backup")

// inconsistent is the error for content that decrypts, but that no healthy manager writes.
func inconsistent(format string, args ...any) error {
	return warden.Hint(warden.Errorf(warden.CodeCorrupt, "the content of the file is inconsistent", format, args...), "use another backup")
}

func newer(format string, args ...any) error {
	return warden.Hint(warden.Errorf(warden.CodeUnsupported, "a newer version of Warden made this backup", format, args...),
		"use the version that the cluster ran, or a later one")
}

// Package backupfile has the format of a backup: it encodes the parts of a file, and reads and
// checks a whole file. Package backup describes the format, and decides what a manager writes.
//
// The package needs no raft, no audit log on disk and no HSM, so that wardenctl can check a backup
// on macOS and Windows.
package backupfile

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
	FrameManifest = 'M' // an api.BackupManifest
	FrameState    = 'S' // a piece of the stream of state.View.Write; an empty piece ends the stream
	// FrameTree begins a run of audit records with the api.AuditTree before the first of them. A
	// writer that meets a gap begins another run, and only the last run counts.
	FrameTree   = 'T'
	FrameRecord = 'R' // the line of an audit record
	frameEnd    = 'E' // why audit records are missing, or empty
)

// FrameWriter writes the plaintext. After the first error, it writes nothing.
type FrameWriter struct {
	to      io.Writer
	written int64
	head    [5]byte
	err     error
}

// NewFrameWriter writes the first line of the plaintext.
func NewFrameWriter(to io.Writer) *FrameWriter {
	w := &FrameWriter{to: to}
	w.raw([]byte(magic + strconv.Itoa(format) + "\n"))
	return w
}

func (w *FrameWriter) raw(p []byte) {
	if w.err == nil {
		_, w.err = w.to.Write(p)
		w.written += int64(len(p))
	}
}

// Err returns the first error.
func (w *FrameWriter) Err() error { return w.err }

// Frame writes one frame.
func (w *FrameWriter) Frame(kind byte, body []byte) {
	w.raw(binary.BigEndian.AppendUint32(append(w.head[:0], kind), uint32(len(body))))
	w.raw(body)
}

// Message writes a frame whose body is m.
func (w *FrameWriter) Message(kind byte, m proto.Message) {
	body, err := proto.Marshal(m)
	if err != nil {
		w.err = err
	}
	w.Frame(kind, body)
}

// Write adds p to the stream of the state.
func (w *FrameWriter) Write(p []byte) (int, error) {
	for piece := range slices.Chunk(p, frameMax) {
		w.Frame(FrameState, piece)
	}
	return len(p), w.err
}

// End writes the last frame and the padding.
func (w *FrameWriter) End(gap string) error {
	w.Frame(frameEnd, []byte(gap))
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
		_, s.piece, s.err = s.frames.next(FrameState)
		if s.err == nil && len(s.piece) == 0 {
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

package volumetar

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"

	"warden"
)

// reader returns the entries of an archive. Unlike archive/tar, it notices an archive that is cut
// between two entries, and it reports where a file's holes are. archive/tar returns holes as zeros,
// and reading those takes minutes for each terabyte.
type reader struct {
	from io.Reader
	tar  *tar.Reader
	// tail holds the last bytes that tar.Next has read. inHeader is true during that call.
	tail     []byte
	inHeader bool
	// direct reads the data and padding of a file with holes, and bypasses tar. It is nil for other
	// entries.
	direct *io.LimitedReader
}

// content is the data of a regular file.
type content struct {
	io.Reader // returns the bytes of the extents
	extents   []extent
	sparse    bool // the file had holes
}

func newReader(from io.Reader) *reader {
	r := &reader{from: from}
	r.tar = tar.NewReader(r)
	return r
}

// Read is the source of r.tar.
func (r *reader) Read(p []byte) (int, error) {
	const keep = specialMax + blockBytes // a header and the largest map of holes
	n, err := r.from.Read(p)
	if r.inHeader {
		if r.tail = append(r.tail, p[:n]...); len(r.tail) > 2*keep {
			r.tail = append(r.tail[:0], r.tail[len(r.tail)-keep:]...)
		}
	}
	return n, err
}

// next returns the next entry, or io.EOF at the archive's end. Errors: CodeCorrupt, and those of
// the source.
func (r *reader) next() (*tar.Header, content, error) {
	if r.direct != nil {
		if _, err := io.Copy(io.Discard, r.direct); err != nil {
			return nil, content{}, damaged(err)
		}
		r.tar, r.direct = tar.NewReader(r), nil
	}
	r.tail, r.inHeader = r.tail[:0], true
	h, err := r.tar.Next()
	r.inHeader = false
	switch {
	case err == io.EOF && bytes.HasSuffix(r.tail, zeros[:2*blockBytes]):
		return nil, content{}, io.EOF
	case err == io.EOF:
		return nil, content{}, damaged(io.ErrUnexpectedEOF)
	case err != nil:
		return nil, content{}, damaged(err)
	}
	major := h.PAXRecords["GNU.sparse.major"]
	if h.Typeflag != tar.TypeReg || major != "1" || h.PAXRecords["GNU.sparse.minor"] != "0" {
		// In GNU's older formats, holes are still read as zeros.
		sparse := h.Typeflag == tar.TypeGNUSparse || major != "" || h.PAXRecords["GNU.sparse.numblocks"] != ""
		return h, content{r.tar, []extent{{0, h.Size}}, sparse}, nil
	}
	header, text := cutLastHeader(r.tail)
	extents, stored, err := parseExtents(text, h.Size)
	if err == nil && storedSize(h, header) != int64(len(text))+stored {
		err = errors.New("the map of a file's holes does not match the size of its entry")
	}
	if err != nil {
		return nil, content{}, damaged(err)
	}
	r.direct = &io.LimitedReader{R: r.from, N: stored + int64(len(padding(stored)))}
	return h, content{r.direct, extents, true}, nil
}

// cutLastHeader returns the last header in blocks, and the blocks that follow it.
func cutLastHeader(blocks []byte) (header, rest []byte) {
	const magicAt = 257
	for end := len(blocks); end >= blockBytes; end -= blockBytes {
		if header = blocks[end-blockBytes : end]; bytes.HasPrefix(header[magicAt:], []byte("ustar")) {
			return header, blocks[end:]
		}
	}
	return nil, nil
}

// storedSize returns the bytes that the entry of a file with holes takes after its header, or -1.
// h.Size is the size of the file instead.
func storedSize(h *tar.Header, header []byte) int64 {
	if size, err := strconv.ParseInt(h.PAXRecords["size"], 10, 64); err == nil {
		return size
	}
	if plain, err := tar.NewReader(bytes.NewReader(header)).Next(); err == nil {
		return plain.Size
	}
	return -1
}

// parseExtents parses the map of a file with this size in sparse format 1.0. stored is the sum of
// the extents' lengths.
func parseExtents(text []byte, size int64) (extents []extent, stored int64, err error) {
	numbers := bytes.NewReader(text)
	var count, end int64
	_, err = fmt.Fscanf(numbers, "%d\n", &count)
	for ; count > 0 && err == nil; count-- {
		var x extent
		_, err = fmt.Fscanf(numbers, "%d\n%d\n", &x.offset, &x.length)
		if err == nil && (x.offset < end || x.length < 0 || x.length > size-x.offset) {
			err = errors.New("the parts overlap, or lie outside the file")
		}
		extents, end, stored = append(extents, x), x.offset+x.length, stored+x.length
	}
	if err != nil {
		return nil, 0, fmt.Errorf("reading the map of a file's holes: %w", err)
	}
	return extents, stored, nil
}

// readZeros reads the zeros after the archive's end. An encrypted or compressed stream is fully
// verified only once its last byte has been read.
func readZeros(from io.Reader) error {
	for buffer := make([]byte, 32<<10); ; {
		switch n, err := from.Read(buffer); {
		case !bytes.Equal(buffer[:n], zeros[:n]):
			return damaged(errors.New("there is data after the end marker"))
		case err == io.EOF:
			return nil
		case err != nil:
			return damaged(err)
		}
	}
}

// damaged explains an error of the archive's reader. An error that has a code stays as it is.
func damaged(err error) error {
	if _, coded := errors.AsType[*warden.Error](err); coded {
		return err
	}
	if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF) {
		err = errors.New("it ends early")
	} else if errors.Is(err, tar.ErrHeader) {
		err = errors.New("the header of an entry is malformed")
	}
	return warden.Hint(warden.Errorf(warden.CodeCorrupt, "", "the archive is cut or damaged: %w", err),
		"the old data is unchanged; check the command that has made the archive, which must not run under `docker run -t` or `ssh -t`")
}

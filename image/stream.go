//go:build linux

package image

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"errors"
	"hash"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"

	"warden"
)

// windowMax limits the window of zstd, and thereby the decoder's memory. It is the window size of
// `zstd --long`.
const windowMax = 128 << 20

// The magic numbers at the start of compressed data.
var (
	gzipMagic = []byte{0x1f, 0x8b}
	zstdMagic = []byte{0x28, 0xb5, 0x2f, 0xfd}
)

const magicMax = 4

func isCompressed(head []byte) bool {
	return bytes.HasPrefix(head, gzipMagic) || bytes.HasPrefix(head, zstdMagic)
}

// decompress returns the content of r, which may be compressed with gzip or zstd, or be
// uncompressed. It detects the format from the data, because the media types in manifests are often
// wrong.
func decompress(r io.Reader) (io.ReadCloser, error) {
	b := bufio.NewReaderSize(r, 1<<20)
	head, err := b.Peek(magicMax)
	switch {
	case bytes.HasPrefix(head, gzipMagic):
		z, err := gzip.NewReader(b)
		return z, unreadable("", err)
	case bytes.HasPrefix(head, zstdMagic):
		z, err := zstd.NewReader(b, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(windowMax))
		if err != nil {
			return nil, unreadable("", err)
		}
		return z.IOReadCloser(), nil
	case err != nil && !errors.Is(err, io.EOF):
		return nil, err
	}
	return io.NopCloser(b), nil
}

// growthMax limits the compression ratio once the output exceeds bounds.sure. It stops
// decompression bombs, in which a few megabytes expand to a terabyte. Published layers have a ratio
// of about 10, though images of empty disks have more.
const growthMax = 200

// inflate is like decompress, but reading fails once the output exceeds both sure bytes and
// growthMax times the input.
func inflate(r io.Reader, sure int64) (io.ReadCloser, error) {
	in := &counter{r: r}
	out, err := decompress(in)
	if err != nil {
		return nil, err
	}
	return &inflating{out, in, 0, sure}, nil
}

// counter counts the bytes that are read from r.
type counter struct {
	r io.Reader
	n int64
}

func (c *counter) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.n += int64(n)
	return n, err
}

type inflating struct {
	io.ReadCloser
	in      *counter
	n, sure int64
}

func (i *inflating) Read(b []byte) (int, error) {
	n, err := i.ReadCloser.Read(b)
	if i.n += int64(n); i.n > i.sure && i.n/growthMax > i.in.n {
		return 0, warden.Errorf(warden.CodeTooLarge, "", "it expands to more than %d times its size, and to more than %s", growthMax, megabytes(i.sure))
	}
	return n, err
}

// sparse writes a file sequentially from its start. It leaves holes for blocks of zeros, so that
// they take no disk space.
type sparse struct {
	fd   int
	at   int64
	hole bool // the last block was a hole
}

var zeros [32 << 10]byte

func (s *sparse) Write(b []byte) (done int, err error) {
	for done < len(b) {
		piece := b[done:min(len(b), done+len(zeros))]
		n := len(piece)
		if s.hole = bytes.Equal(piece, zeros[:n]); !s.hole {
			if n, err = unix.Pwrite(s.fd, piece, s.at); err != nil {
				return done, err
			}
		}
		done, s.at = done+n, s.at+int64(n)
	}
	return done, nil
}

// end extends the file to its full size if it ends in a hole.
func (s *sparse) end() error {
	if !s.hole {
		return nil
	}
	return unix.Ftruncate(s.fd, s.at)
}

func hexSum(h hash.Hash) string { return hex.EncodeToString(h.Sum(nil)) }

package image

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"strconv"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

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
// growthMax times the input. It takes ownership of r.
func inflate(r io.ReadCloser, sure int64) (io.ReadCloser, error) {
	in := &counter{r: r}
	out, err := decompress(in)
	if err != nil {
		r.Close()
		return nil, err
	}
	return closing{&inflating{out, in, 0, sure}, func() error { return errors.Join(out.Close(), r.Close()) }}, nil
}

// bounded applies the limit of inflate to the output of a worker, whose input has size bytes. A
// size of 0 is unknown, and sets no limit.
func bounded(plain io.ReadCloser, size, sure int64) io.ReadCloser {
	if size <= 0 {
		return plain
	}
	return &inflating{plain, &counter{n: size}, 0, sure}
}

// closing is a reader with the function that closes it.
type closing struct {
	io.Reader
	close func() error
}

func (c closing) Close() error { return c.close() }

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

// unreadable reports a read error as CodeCorrupt, unless the error already has a code or comes from
// a context.
func unreadable(op string, err error) error {
	if err == nil {
		return nil
	}
	if _, known := errors.AsType[*warden.Error](err); known || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return warden.Errorf(warden.CodeCorrupt, op, "it is damaged, or no tar archive: %w", err)
}

func megabytes(n int64) string { return strconv.FormatInt((n+1<<20-1)>>20, 10) + " MiB" }

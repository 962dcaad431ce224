package volumetar

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/bzip2"
	"errors"
	"io"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"warden"
)

// windowMax bounds the memory of zstd's decoder. It is the window of `zstd --long`.
const windowMax = 128 << 20

// Format is a kind of file that people give in place of a bare tar archive.
type Format struct {
	// Filter is a command that reads such a file, and writes the tar archive. It is empty if there
	// is no such command, or if this package reads the format.
	Filter string

	magic, what string
	open        func(io.Reader) (io.Reader, error) // nil if this package cannot read the format
}

var formats = []Format{
	{magic: "\x1f\x8b", open: func(r io.Reader) (io.Reader, error) { return gzip.NewReader(r) }},
	{magic: "BZh", open: func(r io.Reader) (io.Reader, error) { return bzip2.NewReader(r), nil }},
	{magic: "\x28\xb5\x2f\xfd", open: openZstd},
	{magic: "\x50\x2a\x4d\x18", open: openZstd}, // pzstd begins with a frame to skip
	{magic: "\xfd7zXZ\x00", what: "is compressed with xz", Filter: "xz -dc"},
	{magic: "\x04\x22\x4d\x18", what: "is compressed with lz4", Filter: "lz4 -dc"},
	{magic: "PK\x03\x04", what: "is a zip file, not a tar archive"},
	{magic: "7z\xbc\xaf", what: "is a 7z file, not a tar archive"},
	{magic: "PGDMP", what: "is a dump of PostgreSQL, not a tar archive"},
	{magic: "age-encryption.org/", what: "is an age file that was then compressed or encrypted again"},
}

// openZstd returns a decoder that starts no goroutine, and so needs no Close.
func openZstd(r io.Reader) (io.Reader, error) {
	return zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(windowMax))
}

// Error says what the input is.
func (f *Format) Error() string { return "the input " + f.what }

// formatOf returns the format of a file that begins with the block, or nil for a tar archive.
func formatOf(block []byte) *Format {
	// A tar archive begins with the name of a file, which may look like any magic number.
	if _, err := tar.NewReader(bytes.NewReader(block)).Next(); len(block) == blockBytes && !errors.Is(err, tar.ErrHeader) {
		return nil
	}
	start := string(block)
	for _, f := range formats {
		if strings.HasPrefix(start, f.magic) {
			return &f
		}
	}
	switch {
	case start == "":
		return &Format{what: "is empty"}
	case strings.Contains(start, "\x00ustar"):
		return nil // It is cut or damaged.
	case !strings.ContainsFunc(start, func(r rune) bool { return r < '\t' }):
		return &Format{what: "is text, such as an SQL dump or an error message, and not a tar archive"}
	}
	return &Format{what: "is not a tar archive"}
}

// Decompress returns the tar archive in from, which gzip, bzip2 or zstd may have compressed.
// Errors: CodeCorrupt, which wraps a *Format if from has no tar archive; those of from.
func Decompress(from io.Reader) (archive io.Reader, compressed bool, err error) {
	for ; ; compressed = true {
		in := bufio.NewReader(from)
		block, err := in.Peek(blockBytes)
		if err != nil && err != io.EOF {
			return nil, false, damaged(err)
		}
		f := formatOf(block)
		switch {
		case f == nil:
			return in, compressed, nil
		case compressed && (f.open != nil || f.Filter != ""):
			f = &Format{what: "is compressed twice"}
		}
		if f.open == nil {
			return nil, false, warden.Errorf(warden.CodeCorrupt, "", "%w", f)
		}
		// The added zeros make padding of every length look alike to the decoder.
		d := &decoder{in: bufio.NewReaderSize(io.MultiReader(in, bytes.NewReader(zeros[:16])), 64<<10)}
		if d.out, err = f.open(d.in); err != nil {
			return nil, false, damaged(err)
		}
		from = d
	}
}

// decoder decompresses a stream that zeros may follow. bsdtar pads what it writes to a pipe.
type decoder struct {
	in, out io.Reader
	err     error
}

func (d *decoder) Read(p []byte) (n int, _ error) {
	if d.err != nil {
		return 0, d.err
	}
	switch n, d.err = d.out.Read(p); d.err {
	case nil:
	case io.EOF, gzip.ErrHeader, zstd.ErrMagicMismatch, bzip2.StructuralError("bad magic value in continuation file"):
		// A stream has ended with the right checksum, and no further stream follows.
		if d.err = readZeros(d.in); d.err == nil {
			d.err = io.EOF
		}
	case zstd.ErrWindowSizeExceeded, zstd.ErrDecoderSizeExceeded:
		d.err = warden.Errorf(warden.CodeTooLarge, "", "%w",
			&Format{what: "is compressed with zstd, and needs too much memory", Filter: "zstd -dc --long=31"})
	default:
		d.err = damaged(d.err)
	}
	return n, d.err
}

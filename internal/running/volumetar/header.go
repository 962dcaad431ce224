//go:build linux

package volumetar

import (
	"archive/tar"
	"fmt"
	"strconv"

	"golang.org/x/sys/unix"

	"warden"
)

// This file encodes headers, because archive/tar cannot write an entry with holes.

// entry is the header of one file.
type entry struct {
	kind       byte
	name, link string
	stat       *unix.Stat_t
	size       int64  // of the content in the archive
	records    []byte // for the pax header
}

// add appends a pax record, whose length counts its own digits.
func (e *entry) add(key, value string) {
	rest := len(key) + len(value) + len(" =\n")
	digits := len(strconv.Itoa(rest + len(strconv.Itoa(rest))))
	e.records = fmt.Appendf(e.records, "%d %s=%s\n", rest+digits, key, value)
}

// text returns the value, cut to the 100 bytes of a ustar field. A longer value also gets a pax
// record.
func (e *entry) text(key, value string) string {
	if len(value) > 100 {
		e.add(key, value)
		return value[:100]
	}
	return value
}

// number returns the value if it fits into the octal digits. Otherwise the value gets a record.
func (e *entry) number(key string, value int64, digits int) int64 {
	if value >= 1<<(3*digits) {
		e.add(key, strconv.FormatInt(value, 10))
		return 0
	}
	return value
}

// encode returns the pax header and the ustar header. Errors: CodeTooLarge.
func (e *entry) encode() ([]byte, error) {
	seconds, nanos := e.stat.Mtim.Unix()
	if seconds < 0 && nanos > 0 {
		e.add("mtime", fmt.Sprintf("-%d.%09d", -seconds-1, 1e9-nanos))
	} else {
		e.add("mtime", fmt.Sprintf("%d.%09d", seconds, nanos))
	}
	header := block(e.kind, e.text("path", e.name), e.text("linkpath", e.link), int64(e.stat.Mode&0o7777),
		e.number("uid", int64(e.stat.Uid), 7), e.number("gid", int64(e.stat.Gid), 7), e.number("size", e.size, 11),
		min(max(seconds, 0), 1<<33-1))
	if len(e.records) > specialMax {
		return nil, warden.Errorf(warden.CodeTooLarge, "", "its extended attributes have more than %d KiB", specialMax>>10)
	}
	out := block(tar.TypeXHeader, "PaxHeader", "", 0o600, 0, 0, int64(len(e.records)), 0)
	out = append(append(out, e.records...), padding(int64(len(e.records)))...)
	return append(out, header...), nil
}

// block returns a ustar header.
func block(kind byte, name, link string, mode, uid, gid, size, seconds int64) []byte {
	b := make([]byte, blockBytes, 3*blockBytes)
	copy(b, name)
	// The eight spaces stand for the checksum.
	copy(b[100:], fmt.Sprintf("%07o\x00%07o\x00%07o\x00%011o\x00%011o\x00        %c%s", mode, uid, gid, size, seconds, kind, link))
	copy(b[257:], "ustar\x0000")
	sum := 0
	for _, c := range b {
		sum += int(c)
	}
	copy(b[148:], fmt.Sprintf("%06o\x00", sum))
	return b
}

package powerloss

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// page is pageSize bytes of a file. Its data never changes, so all simulated disks can share it.
type page struct {
	data [pageSize]byte
	sum  [sha256.Size]byte // of data
}

var zeroPage = new(page).with(0, nil)

// with returns a copy of the page that has data at the offset off.
func (p *page) with(off int, data []byte) *page {
	next := *p
	copy(next.data[off:], data)
	next.sum = sha256.Sum256(next.data[:])
	return &next
}

// pages is the content of a file. A record yields thousands of disks that differ in a few pages of
// large files, so copying and hashing must not touch the unchanged data.
type pages struct {
	size int64
	list []*page // the bytes after size are zero
}

func (p pages) clone() pages { return pages{p.size, slices.Clone(p.list)} }

// grow appends zeros if the file is shorter than size.
func (p *pages) grow(size int64) {
	p.size = max(p.size, size)
	for int64(len(p.list))*pageSize < size {
		p.list = append(p.list, zeroPage)
	}
}

// resize works like ftruncate(2).
func (p *pages) resize(size int64) {
	p.grow(size)
	p.size, p.list = size, p.list[:(size+pageSize-1)/pageSize]
	if used, last := int(size%pageSize), len(p.list)-1; used > 0 {
		p.list[last] = zeroPage.with(0, p.list[last].data[:used])
	}
}

// write works like pwrite(2).
func (p *pages) write(off int64, data []byte) {
	p.grow(off + int64(len(data)))
	for len(data) > 0 {
		i, at := off/pageSize, int(off%pageSize)
		n := min(len(data), pageSize-at)
		if string(p.list[i].data[at:at+n]) != string(data[:n]) {
			p.list[i] = p.list[i].with(at, data[:n])
		}
		off, data = off+int64(n), data[n:]
	}
}

// bytes returns a copy of the content.
func (p pages) bytes() []byte {
	b := make([]byte, p.size)
	for i, page := range p.list {
		copy(b[i*pageSize:], page.data[:])
	}
	return b
}

// sum returns a hash of the content.
func (p pages) sum() []byte {
	h := sha256.New()
	h.Write(binary.BigEndian.AppendUint64(nil, uint64(p.size)))
	for _, page := range p.list {
		h.Write(page.sum[:])
	}
	return h.Sum(nil)
}

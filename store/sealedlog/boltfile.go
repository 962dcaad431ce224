package sealedlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"slices"
	"syscall"

	"warden"
)

// These constants describe the page format of bbolt v1.5 (internal/common) on little-endian
// machines, the only kind that Warden supports.
const (
	boltMagic       = 0xED0CDAED
	boltVersion     = 2
	boltPageHeader  = 16
	boltElement     = 16
	boltMetaBytes   = 64
	boltBucketBytes = 16
	boltBranch      = 0x01
	boltLeaf        = 0x02
	boltFreelist    = 0x10
	boltBucketFlag  = 0x01
	boltDepthMax    = 64
)

// openBoltFile opens and locks the file, and checks its pages before bbolt maps them. bbolt trusts
// the file's content, so a wrong length or page number would crash the process. The check reads
// every used page once. openBoltFile returns CodeInUse if another process has locked the file, and
// CodeCorrupt if the file is damaged.
func openBoltFile(path string, flag int, mode os.FileMode) (*os.File, error) {
	f, err := os.OpenFile(path, flag&^os.O_CREATE|syscall.O_NOFOLLOW, mode)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, "opening "+path, err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		f.Close()
		return nil, warden.Hint(warden.Errorf(warden.CodeInUse, "opening "+path, "another process has it open: %w", err),
			"stop the other daemon that uses this state directory")
	}
	if err := sameFile(f, path); err != nil {
		f.Close()
		return nil, err
	}
	if err := checkBoltFile(f); err != nil {
		f.Close()
		return nil, corrupt(path, "%w", err)
	}
	return f, nil
}

// sameFile returns CodeInUse if path does not refer to the open file f. Another process may have
// renamed a resealed file into place between the open and the lock.
func sameFile(f *os.File, path string) error {
	is, err1 := f.Stat()
	named, err2 := os.Lstat(path)
	if err := errors.Join(err1, err2); err != nil {
		return warden.Recode(warden.CodeInternal, "opening "+path, err)
	}
	if !os.SameFile(is, named) {
		return warden.Errorf(warden.CodeInUse, "opening "+path, "another process replaced the file while it was being opened")
	}
	return nil
}

// boltFile holds the state of the check of one bbolt file.
type boltFile struct {
	r        io.ReaderAt
	pageSize uint64
	pages    uint64 // high-water mark: every used page number is lower
	used     map[uint64]bool
	buffers  [boltDepthMax + 1][]byte // memory for the page at each depth
}

// boltMeta holds the fields of a meta page that the check needs.
type boltMeta struct{ pageSize, root, freelist, pages, txid uint64 }

// checkBoltFile checks all pages that are reachable from the newest valid meta page of f. It
// returns nil if bbolt can use the file. One torn meta page is not an error, because bbolt falls
// back to the other one.
func checkBoltFile(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	meta, err := newestMeta(f, info.Size())
	if err != nil {
		return err
	}
	if meta.pageSize < 1024 || meta.pageSize > 64<<10 || meta.pageSize&(meta.pageSize-1) != 0 {
		return fmt.Errorf("the page size %d is invalid", meta.pageSize)
	}
	if size := uint64(info.Size()); meta.pages > size/meta.pageSize {
		return fmt.Errorf("the file was cut short: %d bytes of %d", size, meta.pages*meta.pageSize)
	}
	b := &boltFile{r: f, pageSize: meta.pageSize, pages: meta.pages, used: map[uint64]bool{0: true, 1: true}}
	if err := b.tree(meta.root, nil, nil, 0); err != nil {
		return err
	}
	return b.freelist(meta.freelist)
}

// newestMeta returns the meta page that bbolt will choose, which is the valid one with the higher
// transaction ID.
func newestMeta(r io.ReaderAt, size int64) (boltMeta, error) {
	var best boltMeta
	at := func(off int64) (m boltMeta, ok bool) {
		b := make([]byte, boltPageHeader+boltMetaBytes)
		if _, err := r.ReadAt(b, off); err != nil {
			return m, false
		}
		b = b[boltPageHeader:]
		sum := fnv.New64a()
		sum.Write(b[:56])
		if le32(b) != boltMagic || le32(b[4:]) != boltVersion || le64(b[56:]) != sum.Sum64() {
			return m, false
		}
		m = boltMeta{pageSize: uint64(le32(b[8:])), root: le64(b[16:]), freelist: le64(b[32:]), pages: le64(b[40:]), txid: le64(b[48:])}
		return m, true
	}
	first, ok := at(0)
	if ok {
		if second, ok := at(int64(first.pageSize)); ok && second.txid > first.txid {
			if second.pageSize != first.pageSize {
				return first, errors.New("the meta pages disagree on the page size")
			}
			return second, nil
		}
		return first, nil
	}
	// The first meta page is invalid, so the page size, and with it the offset of the second meta
	// page, is unknown. Like bbolt, try each page size and take the first valid page.
	for ps := int64(1024); ps < size && best.pageSize == 0; ps *= 2 {
		if m, ok := at(ps); ok {
			if m.pageSize != uint64(ps) {
				return m, errors.New("the offset of the second meta page does not match its page size")
			}
			best = m
		}
	}
	if best.pageSize == 0 {
		return best, errors.New("no valid meta page")
	}
	return best, nil
}

// page reads page id with its overflow pages and marks them used. The data is valid until the next
// call with the same depth.
func (b *boltFile) page(id uint64, depth int) (data []byte, flags, count uint16, err error) {
	if id < 2 || id >= b.pages {
		return nil, 0, 0, fmt.Errorf("page %d is out of range", id)
	}
	head := make([]byte, boltPageHeader)
	if _, err := b.r.ReadAt(head, int64(id*b.pageSize)); err != nil {
		return nil, 0, 0, fmt.Errorf("reading page %d: %w", id, err)
	}
	over := uint64(le32(head[12:]))
	if le64(head) != id || over >= b.pages-id {
		return nil, 0, 0, fmt.Errorf("page %d has a wrong header", id)
	}
	for i := id; i <= id+over; i++ {
		if b.used[i] {
			return nil, 0, 0, fmt.Errorf("page %d is in use twice", i)
		}
		b.used[i] = true
	}
	size := int((over + 1) * b.pageSize)
	b.buffers[depth] = slices.Grow(b.buffers[depth], size)
	data = b.buffers[depth][:size:size]
	if _, err := b.r.ReadAt(data, int64(id*b.pageSize)); err != nil {
		return nil, 0, 0, fmt.Errorf("reading page %d: %w", id, err)
	}
	return data, le16(head[8:]), le16(head[10:]), nil
}

// tree checks the subtree at page id, whose keys must lie in [low, high). A nil bound means no
// bound.
func (b *boltFile) tree(id uint64, low, high []byte, depth int) error {
	if depth > boltDepthMax {
		return fmt.Errorf("page %d is nested too deep", id)
	}
	data, flags, count, err := b.page(id, depth)
	if err != nil {
		return err
	}
	switch flags {
	case boltLeaf:
		return b.leaf(id, data, count, low, high, depth)
	case boltBranch:
	default:
		return fmt.Errorf("page %d has type %#x, but a branch or leaf page was expected", id, flags)
	}
	if count == 0 {
		return fmt.Errorf("branch page %d is empty", id)
	}
	keys, children := make([][]byte, count), make([]uint64, count)
	for i := range keys {
		off := boltPageHeader + i*boltElement
		if off+boltElement > len(data) {
			return fmt.Errorf("page %d: element %d lies outside the page", id, i)
		}
		e := data[off:]
		if keys[i], err = slice(data, off, uint64(le32(e)), uint64(le32(e[4:]))); err != nil {
			return fmt.Errorf("page %d: element %d: %w", id, i, err)
		}
		children[i] = le64(e[8:])
	}
	if err := ascending(id, keys, low, high); err != nil {
		return err
	}
	for i, child := range children {
		next := high
		if i+1 < len(keys) {
			next = keys[i+1]
		}
		if err := b.tree(child, keys[i], next, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// leaf checks the elements of a leaf page, including nested buckets. The page may be the inline
// page of a bucket.
func (b *boltFile) leaf(id uint64, data []byte, count uint16, low, high []byte, depth int) error {
	keys := make([][]byte, count)
	for i := range keys {
		off := boltPageHeader + i*boltElement
		if off+boltElement > len(data) {
			return fmt.Errorf("page %d: element %d lies outside the page", id, i)
		}
		e := data[off:]
		kv, err := slice(data, off, uint64(le32(e[4:])), uint64(le32(e[8:])))
		if err != nil {
			return fmt.Errorf("page %d: key %d: %w", id, i, err)
		}
		keys[i] = kv
		value, err := slice(data, off, uint64(le32(e[4:]))+uint64(le32(e[8:])), uint64(le32(e[12:])))
		if err != nil {
			return fmt.Errorf("page %d: value %d: %w", id, i, err)
		}
		switch le32(e) {
		case 0:
		case boltBucketFlag:
			if err := b.bucket(id, value, depth); err != nil {
				return err
			}
		default:
			return fmt.Errorf("page %d: element %d has the unknown flags %#x", id, i, le32(e))
		}
	}
	return ascending(id, keys, low, high)
}

// bucket checks a bucket. Its root is either a separate page or stored inline after the bucket's
// header.
func (b *boltFile) bucket(id uint64, value []byte, depth int) error {
	if len(value) < boltBucketBytes {
		return fmt.Errorf("page %d: a bucket is cut short", id)
	}
	if root := le64(value); root != 0 {
		return b.tree(root, nil, nil, depth+1)
	}
	inline := value[boltBucketBytes:]
	if len(inline) < boltPageHeader || le16(inline[8:]) != boltLeaf || depth > boltDepthMax {
		return fmt.Errorf("page %d: an inline bucket is malformed", id)
	}
	return b.leaf(id, inline, le16(inline[10:]), nil, nil, depth+1)
}

// freelist checks that the list of free pages has no duplicates and names no used page, because
// bbolt will overwrite the listed pages.
func (b *boltFile) freelist(id uint64) error {
	data, flags, count, err := b.page(id, 0)
	if err != nil {
		return err
	}
	if flags != boltFreelist {
		return fmt.Errorf("page %d has type %#x, but the freelist was expected", id, flags)
	}
	ids, n := data[boltPageHeader:], uint64(count)
	if count == 0xFFFF {
		n, ids = le64(ids), ids[8:]
	}
	if n > uint64(len(ids)/8) {
		return fmt.Errorf("the freelist at page %d is too long", id)
	}
	for i := range n {
		free := le64(ids[i*8:])
		if free < 2 || free >= b.pages || b.used[free] {
			return fmt.Errorf("the freelist names page %d, which is in use or out of range", free)
		}
		b.used[free] = true
	}
	return nil
}

// ascending checks that keys are strictly ascending and in [low, high).
func ascending(id uint64, keys [][]byte, low, high []byte) error {
	for i, k := range keys {
		if i > 0 && bytes.Compare(keys[i-1], k) >= 0 || low != nil && bytes.Compare(k, low) < 0 || high != nil && bytes.Compare(k, high) >= 0 {
			return fmt.Errorf("page %d: key %d is out of order", id, i)
		}
	}
	return nil
}

// slice returns the n bytes that start pos bytes after off. The sum cannot overflow, because pos
// and n come from 32-bit fields.
func slice(data []byte, off int, pos, n uint64) ([]byte, error) {
	from := uint64(off) + pos
	if from+n > uint64(len(data)) {
		return nil, errors.New("lies outside its page")
	}
	return data[from : from+n], nil
}

func le16(b []byte) uint16 { return binary.LittleEndian.Uint16(b) }
func le32(b []byte) uint32 { return binary.LittleEndian.Uint32(b) }
func le64(b []byte) uint64 { return binary.LittleEndian.Uint64(b) }

package meter

import (
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const (
	fileMax = 64 << 10 // bytes of one file; a longer file gives no figure
	// A read that returns fewer than lastPiece bytes has reached the end of the file, because each
	// earlier read returns a page of whole lines (seq_read_iter in fs/seq_file.c).
	lastPiece = 2 << 10
)

var (
	buffers = sync.Pool{New: func() any { return new([fileMax]byte) }}
	// kept counts the files that all meters keep open. They leave most descriptors to the daemon.
	kept    atomic.Int64
	keptMax = sync.OnceValue(func() int64 {
		var limit unix.Rlimit
		_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) // With the limit 0, no file is kept.
		return int64(min(limit.Cur/4, 16<<10))
	})
)

// path names a file. Its parts stay separate, so that a lookup allocates no string.
type path struct{ dir, name string }

// files holds descriptors. Opening and closing one of the kernel's files costs twice as much as
// reading it.
type files map[path]int

func (f files) close() {
	for _, fd := range f {
		unix.Close(fd)
	}
	kept.Add(-int64(len(f)))
	clear(f)
}

// reader reads the files of one task, and keeps those of its last reading open.
type reader struct {
	last, next files // a reading moves each file that it needs from last to next
	buffer     *[fileMax]byte
}

// reading calls f, which reads files, and then closes the files that f has not read.
func (r *reader) reading(f func()) {
	if r.last == nil {
		r.last, r.next = files{}, files{}
	}
	r.buffer = buffers.Get().(*[fileMax]byte)
	f()
	buffers.Put(r.buffer)
	r.last.close()
	r.last, r.next, r.buffer = r.next, r.last, nil
}

// file returns the content of a file, which is valid until the next call. It returns nil if the
// file cannot be read.
func (r *reader) file(dir, name string) []byte {
	if dir == "" {
		return nil
	}
	p := path{dir, name}
	fd, wasKept := r.last[p]
	if wasKept {
		delete(r.last, p)
	} else if opened, err := unix.Open(dir+"/"+name, unix.O_RDONLY|unix.O_CLOEXEC, 0); err != nil {
		return nil
	} else {
		fd = opened
		kept.Add(1)
	}
	content := r.read(fd)
	if _, twice := r.next[p]; twice || content == nil || !wasKept && kept.Load() > keptMax() {
		files{p: fd}.close()
	} else {
		r.next[p] = fd
	}
	return content
}

// read returns the whole content of a file, or nil. The kernel makes the content anew for each read
// at offset 0.
func (r *reader) read(fd int) []byte {
	for size := 0; size < fileMax; {
		n, err := unix.Pread(fd, r.buffer[size:], int64(size))
		if err != nil {
			break
		}
		if size += n; n < lastPiece {
			return r.buffer[:size]
		}
	}
	return nil
}

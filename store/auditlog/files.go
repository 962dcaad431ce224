package auditlog

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"warden/internal/durable"
)

// Files is the directory that holds the segments. Its methods must be safe for concurrent use.
type Files interface {
	// Open opens a file with the flags of os.OpenFile.
	Open(name string, flag int) (File, error)
	// List returns the names of all files in ascending order.
	List() ([]string, error)
	// Rename and Remove return once the change is synced to disk.
	Rename(from, to string) error
	Remove(name string) error
}

// File is the part of *os.File that the log uses.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Sync() error
	Truncate(size int64) error
}

// Dir returns the Files in the directory path, which is created together with its first file.
func Dir(path string) Files { return dir(path) }

type dir string

func (d dir) path(name string) string { return filepath.Join(string(d), name) }

func (d dir) Open(name string, flag int) (File, error) {
	if flag&os.O_CREATE != 0 {
		if err := durable.MkdirPrivate(string(d)); err != nil {
			return nil, err
		}
	}
	// O_NONBLOCK keeps a FIFO in the place of a segment from blocking the call.
	f, err := os.OpenFile(d.path(name), flag|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0o600)
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (d dir) List() (names []string, err error) {
	entries, err := os.ReadDir(string(d))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, err
}

func (d dir) Rename(from, to string) error {
	if err := os.Rename(d.path(from), d.path(to)); err != nil {
		return err
	}
	return durable.SyncDir(string(d))
}

func (d dir) Remove(name string) error { return durable.RemoveAll(d.path(name)) }

// Memory returns empty Files that exist only in memory, for stores without a disk.
func Memory() Files { return &memory{files: map[string]*memoryFile{}} }

type memory struct {
	mu    sync.Mutex // guards files
	files map[string]*memoryFile
}

func (m *memory) Open(name string, flag int) (File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if flag&os.O_CREATE != 0 && (m.files[name] == nil || flag&os.O_TRUNC != 0) {
		m.files[name] = &memoryFile{}
	}
	if f := m.files[name]; f != nil {
		return f, nil
	}
	return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
}

func (m *memory) List() ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.files)), nil
}

func (m *memory) Rename(from, to string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.files[from] == nil {
		return &fs.PathError{Op: "rename", Path: from, Err: fs.ErrNotExist}
	}
	m.files[to] = m.files[from]
	delete(m.files, from)
	return nil
}

func (m *memory) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.files, name)
	return nil
}

type memoryFile struct {
	mu   sync.Mutex // guards data
	data []byte
}

func (f *memoryFile) ReadAt(p []byte, at int64) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := copy(p, f.data[min(int(at), len(f.data)):])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *memoryFile) WriteAt(p []byte, at int64) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.data = append(f.data, make([]byte, max(0, int(at)+len(p)-len(f.data)))...)
	return copy(f.data[at:], p), nil
}

func (f *memoryFile) Truncate(size int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.data = f.data[:min(int(size), len(f.data))]
	return nil
}

func (f *memoryFile) Sync() error  { return nil }
func (f *memoryFile) Close() error { return nil }

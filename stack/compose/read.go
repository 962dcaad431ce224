package compose

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// text is the content of a text file, in UTF-8 and without a byte-order mark.
type text struct {
	file    string // for messages
	content string
}

// line returns a node that stands for a line of the file.
func (t *text) line(number int) *node { return &node{at: Position{t.file, number}} }

func shownName(file string) string {
	if file == "-" {
		return "standard input"
	}
	return file
}

// readArgument reads a text file that the options name. Only here may a file be a pipe: standard
// input, or what a shell makes of <(command). It returns nil after an error.
func (l *loader) readArgument(file string) *text {
	var data []byte
	var err error
	switch {
	case file == "-" && l.opt.Stdin == nil:
		err = errors.New("there is no input")
	case file == "-":
		data, err = l.await(func() ([]byte, error) { return readAtMost(l.opt.Stdin, 0, fileBytesMax) })
	case file == "/dev/stdin" || strings.HasPrefix(file, "/dev/fd/") || strings.HasPrefix(file, "/proc/self/fd/"):
		data, err = l.await(func() ([]byte, error) { return readAny(file, 0, fileBytesMax) })
	default:
		data, err = readRegular(file, fileBytesMax)
	}
	if err != nil {
		l.fail(&node{at: Position{File: shownName(file)}}, "reading the file: "+cause(err), readHint(err, "check the path"))
		return nil
	}
	return l.decode(shownName(file), data)
}

// await returns when read does, or when the context ends. The goroutine ends with its input.
func (l *loader) await(read func() ([]byte, error)) ([]byte, error) {
	var data []byte
	done := make(chan error, 1)
	go func() {
		var err error
		data, err = read()
		done <- err
	}()
	select {
	case err := <-done:
		return data, err
	case <-l.ctx.Done():
		return nil, l.ctx.Err()
	}
}

// readNamed reads the file whose absolute path is the text of n. It returns false after an error.
func (l *loader) readNamed(n *node, limit int) ([]byte, bool) {
	if l.stopped {
		return nil, false
	}
	data, err := readRegular(n.text, limit)
	if err != nil {
		hint := "create the file, or correct the path"
		if !n.variable && !filepath.IsAbs(n.written) {
			hint = "create " + printable(n.text) + ", or correct the path"
		}
		l.fail(n, "reading "+n.shown()+": "+cause(err), readHint(err, hint))
		return nil, false
	}
	if l.readBytes += len(data); l.readBytes > readBytesMax {
		l.stop(n, fmt.Sprintf("the files of the stack have more than %d MiB together", readBytesMax>>20), "split the stack")
	}
	return data, !l.stopped
}

// readText is like readNamed for a text file. It returns nil after an error.
func (l *loader) readText(n *node, s *scope) *text {
	data, ok := l.readNamed(n, fileBytesMax)
	if !ok {
		return nil
	}
	name := n.text
	if n.variable {
		name = n.written
	} else if rel, err := filepath.Rel(s.dir, n.text); err == nil && !filepath.IsAbs(n.written) {
		name = filepath.Join(s.shown, rel)
	}
	return l.decode(printable(name), data)
}

var (
	errFolder  = errors.New("it is a folder")
	errSpecial = errors.New("it is a pipe, a socket or a device")
)

type tooLargeError int

func (e tooLargeError) Error() string { return fmt.Sprintf("it has more than %d bytes", int(e)) }

// readRegular refuses pipes and devices without opening them, because that could block for ever.
func readRegular(path string, limit int) ([]byte, error) {
	if path == os.DevNull {
		return nil, nil
	}
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case info.IsDir():
		return nil, errFolder
	case !info.Mode().IsRegular():
		return nil, errSpecial
	case info.Size() > int64(limit):
		return nil, tooLargeError(limit)
	}
	return readAny(path, int(info.Size()), limit)
}

func readAny(path string, expected, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return readAtMost(f, expected, limit)
}

// readAtMost reads r to its end. It allocates only once if r has the expected number of bytes.
func readAtMost(r io.Reader, expected, limit int) ([]byte, error) {
	data := bytes.NewBuffer(make([]byte, 0, expected+bytes.MinRead))
	_, err := data.ReadFrom(io.LimitReader(r, int64(limit)+1))
	if data.Len() > limit {
		return nil, tooLargeError(limit)
	}
	return data.Bytes(), err
}

// cause returns the text of an error without the path, which may contain a variable's value.
func cause(err error) string {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err
	}
	return err.Error()
}

func readHint(err error, missing string) string {
	_, large := errors.AsType[tooLargeError](err)
	switch {
	case large:
		return "check that this is the right file, or split it"
	case errors.Is(err, errFolder), errors.Is(err, errSpecial):
		return "name a regular file"
	case errors.Is(err, fs.ErrPermission):
		return "make the file readable for your user"
	}
	return missing
}

// decode converts UTF-8 or UTF-16 to text. It returns nil after an error.
func (l *loader) decode(file string, data []byte) *text {
	const hint = "save the file as UTF-8"
	t := &text{file: file}
	var order binary.ByteOrder
	switch head := string(data[:min(4, len(data))]); {
	case head == "\xff\xfe\x00\x00" || head == "\x00\x00\xfe\xff":
		l.fail(t.line(0), "the file is in UTF-32", hint)
		return nil
	case strings.HasPrefix(head, "\xff\xfe"), len(head) == 4 && head[0] != 0 && head[1] == 0 && head[3] == 0:
		order = binary.LittleEndian
	case strings.HasPrefix(head, "\xfe\xff"), len(head) == 4 && head[0] == 0 && head[1] != 0 && head[2] == 0:
		order = binary.BigEndian
	}
	if order != nil {
		if len(data)%2 != 0 {
			l.fail(t.line(0), "the file starts as UTF-16, but ends in the middle of a character", hint)
			return nil
		}
		units := make([]uint16, len(data)/2)
		for i := range units {
			units[i] = order.Uint16(data[2*i:])
		}
		data = []byte(string(utf16.Decode(units)))
	}
	number := 0
	for line := range bytes.Lines(data) {
		number++
		if bytes.IndexByte(line, 0) >= 0 {
			l.fail(t.line(number), "the line has a zero byte, so the file is not text or mixes encodings", hint)
			return nil
		}
		if !utf8.Valid(line) {
			l.fail(t.line(number), "the line is not valid UTF-8; the file may be in Latin-1 or Windows-1252", hint)
			return nil
		}
	}
	t.content = strings.TrimPrefix(string(data), "\ufeff")
	return t
}

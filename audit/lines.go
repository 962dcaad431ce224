package audit

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// exportLineMax bounds the memory that one line of an export can take. The room beyond LineMax
// lets Verify recognise a record that a tool has reformatted.
const exportLineMax = 4 * LineMax

// lines reads the lines of an export as editors and shells save it. It ignores carriage returns
// before a line feed, byte order marks and empty lines, and it converts UTF-16.
type lines struct {
	scanner *bufio.Scanner
	source  *source
	number  uint64 // of the current line, from 1
	text    []byte // the current line; valid until the next call of next
}

// source remembers the first error of a reader. After a failed read, bufio.Scanner still returns
// the incomplete last line, which must not be mistaken for a damaged one.
type source struct {
	r   io.Reader
	err error
}

func (s *source) Read(p []byte) (n int, err error) {
	if s.err == nil {
		n, s.err = s.r.Read(p)
	}
	return n, s.err
}

func newLines(r io.Reader) *lines {
	s := &source{r: r}
	buffered := bufio.NewReader(s)
	var text io.Reader = buffered
	switch head, _ := buffered.Peek(2); string(head) {
	case "\xff\xfe", "{\x00":
		text = transform.NewReader(text, unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewDecoder())
	case "\xfe\xff", "\x00{":
		text = transform.NewReader(text, unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM).NewDecoder())
	}
	l := &lines{scanner: bufio.NewScanner(text), source: s}
	l.scanner.Buffer(make([]byte, 64<<10), exportLineMax)
	return l
}

// next advances to the next line. It returns false at the end, after a failed read, and at a line
// that is too long.
func (l *lines) next() bool {
	for l.scanner.Scan() && l.err() == nil {
		l.number++
		if l.text = bytes.TrimPrefix(bytes.TrimRight(l.scanner.Bytes(), "\r"), []byte("\ufeff")); len(l.text) > 0 {
			return true
		}
	}
	return false
}

// err returns the error of a failed read, or nil.
func (l *lines) err() error {
	if errors.Is(l.source.err, io.EOF) {
		return nil
	}
	return l.source.err
}

// tooLong reports whether reading stopped because the line after the current one is too long.
func (l *lines) tooLong() bool { return errors.Is(l.scanner.Err(), bufio.ErrTooLong) }

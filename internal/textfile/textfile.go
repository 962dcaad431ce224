// Package textfile reads small text files as people save them: in UTF-8 or UTF-16, with or without
// a byte order mark. No error contains a part of a file.
package textfile

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"warden"
)

// Decode converts text from UTF-16 to UTF-8 if necessary, and drops a byte order mark. Bad bytes
// become U+FFFD. Pure.
func Decode(data []byte) []byte {
	plain := unicode.UTF8
	if len(data) > 1 && data[1] == 0 {
		plain = unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	} else if len(data) > 1 && data[0] == 0 {
		plain = unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	}
	text, _, _ := transform.Bytes(unicode.BOMOverride(plain.NewDecoder()), data)
	return text
}

// Read returns the decoded content of a regular file of at most most bytes. It returns when ctx
// ends, even if the file system hangs. Errors: CodeNotFound, CodeInvalid, CodeTooLarge,
// CodeTimeout, CodeUnavailable.
func Read(ctx context.Context, path string, most int) ([]byte, error) {
	var data []byte
	ended := make(chan error, 1)
	go func() { // ends when the file system answers
		var err error
		data, err = read(path, most)
		ended <- err
	}()
	op := "reading " + path
	select {
	case <-ctx.Done():
		return nil, warden.Wrap(op, ctx.Err())
	case err := <-ended:
		if errors.Is(err, fs.ErrNotExist) {
			return nil, warden.Errorf(warden.CodeNotFound, op, "the file does not exist")
		} else if cause, ok := errors.AsType[*fs.PathError](err); ok {
			return nil, warden.Recode(warden.CodeUnavailable, op, cause.Err)
		}
		return Decode(data), warden.Wrap(op, err)
	}
}

func read(path string, most int) ([]byte, error) {
	// Opening a pipe would wait for a writer.
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, warden.Errorf(warden.CodeInvalid, "", "it is not a regular file")
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, int64(most)+1))
	if len(data) > most {
		return nil, warden.Errorf(warden.CodeTooLarge, "", "the file has more than %d bytes", most)
	}
	return data, err
}

// Package agefile reads an age file in either of its forms: binary, or the text that `age -a`
// writes. It decrypts nothing.
package agefile

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	"filippo.io/age/armor"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"warden"
)

// Binary returns the binary form of r if r has the text form, also with CRLF, with a byte order
// mark or in UTF-16. It passes any other content on unchanged. A read fails with CodeCorrupt if the
// text is malformed.
func Binary(r io.Reader) io.Reader {
	in := bufio.NewReader(r)
	start, _ := in.Peek(1024) // A later read meets the error again.
	start, _, _ = transform.Bytes(unicode.BOMOverride(transform.Nop), start)
	if !bytes.HasPrefix(bytes.TrimSpace(start), []byte(armor.Header)) {
		return in
	}
	return text{armor.NewReader(transform.NewReader(in, unicode.BOMOverride(transform.Nop)))}
}

type text struct{ from io.Reader }

func (t text) Read(p []byte) (int, error) {
	n, err := t.from.Read(p)
	if _, coded := errors.AsType[*warden.Error](err); err != nil && err != io.EOF && !coded {
		err = warden.Errorf(warden.CodeCorrupt, "", "the text that `age -a` has written is cut or damaged: %v", err)
	}
	return n, err
}

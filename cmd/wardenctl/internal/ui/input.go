package ui

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"warden"
	"warden/internal/pasted"
)

// readSecret reads at most limit bytes of secret data from the file at path, or from standard input
// if path is "-". At a terminal it prompts without echo. Errors: CodeTooLarge, CodeNotFound,
// CodeInvalid. No error contains the data.
func (c *Console) readSecret(ctx context.Context, what, path string, limit int) ([]byte, error) {
	if path == "-" && c.Terminal() != nil {
		return c.Terminal().Ask(ctx, what, limit)
	}
	return c.ReadInput("reading the "+what, path, limit)
}

// ReadInput is like ReadFile, but reads standard input if path is "-".
func (c *Console) ReadInput(op, path string, limit int) ([]byte, error) {
	if path == "-" {
		return ReadLimited(op+" from standard input", c.Stdin, limit)
	}
	return ReadFile(op, path, limit)
}

func ReadFile(op, path string, limit int) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		code := warden.CodeInvalid
		if errors.Is(err, fs.ErrNotExist) {
			code = warden.CodeNotFound
		}
		return nil, warden.Errorf(code, op, "%w", err)
	}
	defer file.Close()
	return ReadLimited(op+" from "+path, file, limit)
}

// ReadValue reads the value of a secret, which stays as it is, byte for byte.
func (c *Console) ReadValue(ctx context.Context, what, path string) ([]byte, error) {
	value, err := c.readSecret(ctx, what, path, warden.SecretBytesMax)
	c.WarnAll(pasted.ValueWarnings(value))
	return value, err
}

// ReadConfig reads the content of a config, byte for byte. At a terminal, the input is echoed and
// ends at end of file.
func (c *Console) ReadConfig(_ context.Context, what, path string) ([]byte, error) {
	value, err := c.ReadInput("reading the "+what, path, warden.ConfigBytesMax)
	c.WarnAll(pasted.ValueWarnings(value))
	return value, err
}

// ReadText reads a one-line key or token with readSecret, and cleans it with PlainText. The caller
// wipes the result. Errors: those of readSecret, and CodeUsage if the input is empty.
func (c *Console) ReadText(ctx context.Context, what, path string, limit int) ([]byte, error) {
	raw, err := c.readSecret(ctx, what, path, TextSlack*limit)
	if err != nil {
		return nil, err
	}
	defer clear(raw)
	text := PlainText(raw)
	if len(text) > limit {
		clear(text)
		return nil, warden.Errorf(warden.CodeTooLarge, "reading the "+what, "it has more than %d bytes", limit)
	}
	if len(text) == 0 {
		return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "", "the %s is empty", what),
			"pass it on standard input, or name the file that contains it")
	}
	return text, nil
}

// TextSlack is the factor by which a file may exceed the limit of its text, to allow for UTF-16 and
// white space.
const TextSlack = 4

// PlainText returns a copy of a text without what editors, shells and web pages put around it: a
// byte order mark, UTF-16 (in which PowerShell writes files), white space and invisible characters.
// Pure.
func PlainText(raw []byte) []byte { return bytes.TrimFunc(DecodeText(raw), Invisible) }

func Invisible(r rune) bool { return unicode.IsSpace(r) || Unprintable(r) }

// DecodeText returns a copy of a text, converted to UTF-8 if it is UTF-16. Pure.
func DecodeText(raw []byte) []byte {
	text := bytes.Clone(raw)
	if order := utf16Order(raw); order != nil {
		units := make([]uint16, len(raw)/2)
		for i := range units {
			units[i] = order.Uint16(raw[2*i:])
		}
		clear(text)
		// The buffer is never reallocated, so no copy of the secret is left in memory.
		text = make([]byte, 0, utf8.UTFMax*len(units))
		for i := 0; i < len(units); i++ {
			r := rune(units[i])
			if utf16.IsSurrogate(r) && i+1 < len(units) {
				i++
				r = utf16.DecodeRune(r, rune(units[i]))
			}
			text = utf8.AppendRune(text, r)
		}
		clear(units)
	}
	return text
}

// utf16Order returns the byte order of UTF-16 text, with or without a byte order mark. It returns
// nil for other text, which it recognises by the absence of zero bytes.
func utf16Order(raw []byte) binary.ByteOrder {
	switch {
	case len(raw) < 2:
	case raw[0] == 0xff && raw[1] == 0xfe, raw[0] != 0 && raw[1] == 0:
		return binary.LittleEndian
	case raw[0] == 0xfe && raw[1] == 0xff, raw[0] == 0 && raw[1] != 0:
		return binary.BigEndian
	}
	return nil
}

func ReadLimited(op string, r io.Reader, limit int) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if err != nil {
		return nil, warden.Errorf(warden.CodeInvalid, op, "%w", err)
	}
	if len(data) > limit {
		clear(data)
		return nil, warden.Errorf(warden.CodeTooLarge, op, "it has more than %d bytes", limit)
	}
	return data, nil
}

// PassphraseMax bounds the passphrase of a key, in bytes.
const PassphraseMax = 1000

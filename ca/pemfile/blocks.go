package pemfile

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"strings"
	"unicode"

	"warden"
	"warden/internal/lazy"
)

// block is one PEM block or DER value of a file.
type block struct {
	label   string
	line    int    // 0 in a DER file
	der     []byte // never shares memory with the file
	dekInfo string // cipher and IV of legacy PEM encryption (RFC 1423)
	damage  string // why der is unusable; "" if the block is intact
}

// String names the block in a message.
func (b block) String() string {
	if b.line == 0 {
		return "the " + string(kinds[b.label])
	}
	return fmt.Sprintf("the %s at line %d", kinds[b.label], b.line)
}

// find returns the file's blocks of the wanted kind. It fails if there is none. A PKCS #7 bundle
// counts as a certificate.
func find(data []byte, want kind) ([]block, error) {
	blocks, err := split(data)
	if err != nil {
		return nil, err
	}
	var found []block
	var other kind
	for _, b := range blocks {
		if k := kinds[b.label]; k == want || (k == pkcs7 && want == certificate) {
			found = append(found, b)
		} else {
			clear(b.der)
			if other == "" {
				other = k
			}
		}
	}
	for _, b := range found {
		if b.damage != "" {
			wipe(found)
			return nil, fail(warden.CodeInvalid, hintCopy, "%s is %s", b, b.damage)
		}
	}
	switch {
	case len(found) > 0:
		return found, nil
	case other != "":
		return nil, wrongKind(other, want)
	}
	return nil, fail(warden.CodeInvalid, "name a PEM file, with its -----BEGIN and -----END lines, or a DER file", "the file contains no %s", want)
}

func wipe(blocks []block) {
	for _, b := range blocks {
		clear(b.der)
	}
}

// split returns all blocks of a file. It tries DER first, because a field of a certificate may
// contain PEM text.
func split(data []byte) ([]block, error) {
	if len(data) > BytesMax {
		return nil, fail(warden.CodeTooLarge, "name a file with only the CA's certificates and key", "the file has more than %d bytes", BytesMax)
	}
	// NSS and Java write PKCS#12 with BER's indefinite length
	if bytes.HasPrefix(data, []byte("\x30\x80\x02\x01\x03")) {
		return []block{{label: "PKCS12"}}, nil
	}
	if isBinary(data) {
		return splitDER(data)
	}
	text := ascii(data)
	defer clear(text)
	if len(bytes.TrimSpace(text)) == 0 {
		return nil, fail(warden.CodeInvalid, hintCopy, "the file is empty")
	}
	if cutMarker().Match(bytes.TrimSpace(text)) {
		return nil, fail(warden.CodeInvalid, hintCopy, "the file is cut off: it ends inside a BEGIN line")
	}
	if blocks := splitPEM(text); len(blocks) > 0 {
		return blocks, nil
	}
	// An EST server (RFC 7030) answers in base64 without BEGIN and END lines.
	var bare block
	bare.decode(text)
	defer clear(bare.der)
	if bare.damage == "" && isBinary(bare.der) {
		return splitDER(bare.der)
	}
	return nil, nil
}

// isBinary reports whether data begins like DER or BER, even if it is cut off.
func isBinary(data []byte) bool {
	isLongSequence := len(data) >= 2 && data[0] == tagSequence && data[1] >= 0x80 && data[1] <= 0x83
	return isLongSequence || labelOf(data) != ""
}

func splitDER(data []byte) (blocks []block, err error) {
	for len(bytes.TrimLeft(data, "\x00\t\r\n ")) > 0 {
		value, ok := readBER(data, 0)
		label := labelOf(value.full)
		if !ok || label == "" {
			wipe(blocks)
			return nil, fail(warden.CodeInvalid, hintCopy, "the DER data in the file is cut off or damaged")
		}
		blocks = append(blocks, block{label: label, der: bytes.Clone(value.full)})
		data = data[len(value.full):]
	}
	return blocks, nil
}

// ascii returns a copy of data in which zero bytes are removed, non-ASCII bytes are replaced by
// spaces, and lines end in LF. Because PEM is ASCII, this handles UTF-8, UTF-16 and byte order
// marks, even if files in several encodings were concatenated.
func ascii(data []byte) []byte {
	// The buffer is never reallocated, so no copy of a key is left in memory.
	text := make([]byte, 0, len(data))
	var last byte
	for _, c := range data {
		switch {
		case c == 0:
			continue
		case c == '\n' && last == '\r':
		case c == '\r':
			text = append(text, '\n')
		case c > unicode.MaxASCII:
			text = append(text, ' ')
		default:
			text = append(text, c)
		}
		last = c
	}
	return text
}

var (
	// marker matches a BEGIN or END line even if it has dashes on only one side, so that a block
	// with a damaged line is not mistaken for a comment.
	marker    = lazy.Regexp(`\b(BEGIN|END)[ \t]+([A-Z0-9# \t]+)-|-(BEGIN|END)[ \t]+([A-Z0-9# \t]+)`)
	cutMarker = lazy.Regexp(`-----(B|BE|BEG|BEGI|BEGIN[A-Z0-9# ]*)$`)
	headers   = lazy.Regexp(`^\s*Proc-Type:\s*4,\s*ENCRYPTED\s+DEK-Info:\s*(\S+)`)
)

// splitPEM returns the PEM blocks of text. It does not use pem.Decode, which silently skips
// indented and damaged blocks.
func splitPEM(text []byte) (blocks []block) {
	line, from, open := 1, 0, false
	for _, m := range marker().FindAllIndex(text, -1) {
		body := text[from:m[0]]
		line, from = line+bytes.Count(body, []byte("\n")), m[1]
		words := strings.Fields(strings.Trim(string(text[m[0]:m[1]]), "-"))
		begin, label := words[0] == "BEGIN", strings.Join(words[1:], " ")
		switch {
		case begin:
			blocks = append(blocks, block{label: label, line: line, damage: "cut off: its END line is missing"})
		case open && blocks[len(blocks)-1].label == label:
			blocks[len(blocks)-1].decode(bytes.Trim(body, "- "))
		default:
			blocks = append(blocks, block{label: label, line: line, damage: "cut off: its BEGIN line is missing"})
		}
		open = begin
	}
	return blocks
}

// decode fills the block from the text between its markers.
func (b *block) decode(body []byte) {
	if m := headers().FindSubmatch(body); m != nil {
		b.dekInfo, body = string(m[1]), body[len(m[0]):]
	}
	encoded := bytes.Join(bytes.Fields(body), nil)
	defer clear(encoded)
	der, err := base64.StdEncoding.AppendDecode(nil, encoded)
	b.der, b.damage = der, ""
	if err != nil {
		b.damage = "damaged: its text is not valid base64"
	}
}

package pemfile

import (
	"bytes"
	"slices"

	"golang.org/x/crypto/cryptobyte"

	"warden"
)

// This file takes the certificates out of a PKCS #7 bundle (RFC 5652, section 5.1), and verifies no
// signature. CAs that run on Java write BER, which encoding/asn1 and cryptobyte refuse. The
// libraries that read BER bundles also sign and decrypt, which the daemon has no use for.

const (
	tagSequence = 0x30
	tagFirst    = 0xa0 // [0], constructed
	constructed = 0x20 // the bit of a tag that says that the value has members
	// nestingMax bounds the depth of values with an indefinite length.
	nestingMax = 16
)

// signedData is the encoded object identifier 1.2.840.113549.1.7.2.
var signedData = []byte("\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02")

// berValue is one value in BER.
type berValue struct {
	tag           byte
	content, full []byte
}

// readBER returns the first value of data. depth counts the values around it whose ends are not
// known yet. The cost is linear in the size of the value.
func readBER(data []byte, depth int) (v berValue, ok bool) {
	rest := cryptobyte.String(data)
	var size uint8
	if !rest.ReadUint8(&v.tag) || !rest.ReadUint8(&size) {
		return v, false
	}
	if size == 0x80 { // The length is indefinite: two zero bytes follow the last member.
		if v.tag&constructed == 0 || depth == nestingMax {
			return v, false
		}
		for !bytes.HasPrefix(rest, []byte{0, 0}) {
			member, ok := readBER(rest, depth+1)
			if !ok {
				return v, false
			}
			rest = rest[len(member.full):]
		}
		end := len(data) - len(rest)
		v.content, v.full = data[2:end], data[:end+2]
		return v, true
	}
	length := int(size)
	if size > 0x80 {
		var digits []byte
		if !rest.ReadBytes(&digits, int(size-0x80)) {
			return v, false
		}
		length = 0
		for _, digit := range digits {
			length = min(length<<8|int(digit), BytesMax+1)
		}
	}
	ok = rest.ReadBytes(&v.content, length)
	v.full = data[:len(data)-len(rest)]
	return v, ok
}

// members returns the values inside v.
func (v berValue) members() (all []berValue, ok bool) {
	for rest := v.content; len(rest) > 0; {
		member, ok := readBER(rest, 0)
		if !ok {
			return nil, false
		}
		all, rest = append(all, member), rest[len(member.full):]
	}
	return all, true
}

// isBundle reports whether data begins with a whole PKCS #7 value of the type for certificates.
func isBundle(data []byte) bool {
	v, ok := readBER(data, 0)
	return ok && v.tag == tagSequence && bytes.HasPrefix(v.content, signedData)
}

// unbundle returns a block for each certificate in the bundle b. It fails if there is none.
func unbundle(b block) (certs []block, err error) {
	b.label = labelPKCS7
	damaged := fail(warden.CodeInvalid, hintCopy, "%s is damaged, or is of a type that has no certificates", b)
	if !isBundle(b.der) {
		return nil, damaged
	}
	v, _ := readBER(b.der, 0)
	inside, ok := v.members()
	// The path leads through ContentInfo.content and SignedData to SignedData.certificates.
	for _, tag := range []byte{tagFirst, tagSequence, tagFirst} {
		i := slices.IndexFunc(inside, func(member berValue) bool { return member.tag == tag })
		if i < 0 {
			inside = nil
			break
		}
		inside, ok = inside[i].members()
	}
	if !ok {
		return nil, damaged
	}
	for _, member := range inside {
		if member.tag == tagSequence { // Other tags stand for attribute certificates.
			certs = append(certs, block{label: labelCertificate, line: b.line, der: member.full})
		}
	}
	if len(certs) == 0 {
		return nil, fail(warden.CodeInvalid, "ask your CA for the certificate with its chain", "%s contains no certificate", b)
	}
	return certs, nil
}

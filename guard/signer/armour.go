package signer

import (
	"bytes"
	"encoding/base64"
	"encoding/pem"
	"io"
	"os"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/internal/durable"
	"warden/internal/textfile"
)

// Proposals and the files of a folder are PEM blocks, so a change of line endings does no harm.
const (
	entryBlock     = "WARDEN CHARTER ENTRY"
	signatureBlock = "SSH SIGNATURE" // as `ssh-keygen -Y` reads it
	specBlock      = "WARDEN SPEC"
	valueBlock     = "WARDEN VALUE"
)

const (
	// ProposalMax bounds the file of a proposal, in bytes.
	ProposalMax = 256 << 20
	// fileMax bounds all other files. It leaves room for base64 and UTF-16.
	fileMax = 8 << 20
)

func armour(kind string, items ...[]byte) (text []byte) {
	for _, item := range items {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: item})...)
	}
	return text
}

// unarmour returns the blocks of a file by their kind. Unlike pem.Decode, it skips nothing: other
// text could mislead a reader, or be the mark of a merge conflict.
func unarmour(data []byte, kinds ...string) (map[string][][]byte, error) {
	blocks, kind, encoded := map[string][][]byte{}, "", []byte(nil)
	for _, line := range textLines(data) {
		switch {
		case strings.HasPrefix(line, "<<<<<<<"):
			return nil, invalid("the file has a merge conflict, so two signers have signed different entries with one number")
		case kind == "":
			i := slices.IndexFunc(kinds, func(k string) bool { return line == "-----BEGIN "+k+"-----" })
			if i < 0 {
				return nil, invalid("the file has text that wardenctl did not write")
			}
			kind = kinds[i]
		case line == "-----END "+kind+"-----":
			item, err := base64.StdEncoding.AppendDecode([]byte{}, encoded)
			if err != nil {
				return nil, invalid("the file has a damaged block")
			}
			blocks[kind] = append(blocks[kind], item)
			kind, encoded = "", encoded[:0]
		default:
			encoded = append(encoded, line...)
		}
	}
	if kind != "" {
		return nil, invalid("the file is cut short")
	}
	if n := len(blocks[kinds[0]]); n != 1 {
		return nil, invalid("the file has %d blocks of the kind %s, but it needs one", n, kinds[0])
	}
	return blocks, nil
}

// textLines returns the trimmed lines of a text file, without the empty lines.
func textLines(data []byte) (lines []string) {
	for line := range bytes.FieldsFuncSeq(textfile.Decode(data), func(r rune) bool { return r == '\n' || r == '\r' }) {
		if trimmed := bytes.TrimSpace(line); len(trimmed) > 0 {
			lines = append(lines, string(trimmed))
		}
	}
	return lines
}

// FormatProposal returns the file that one signer hands to the next.
func FormatProposal(p *api.Proposal) []byte {
	return slices.Concat(armour(entryBlock, p.Entry.GetBody()), armour(signatureBlock, p.Entry.GetSignatures()...), armour(specBlock, p.Specs...), armour(valueBlock, p.Values...))
}

// ParseProposal is the inverse of FormatProposal. It verifies nothing. Errors: CodeInvalid.
func ParseProposal(data []byte) (*api.Proposal, error) {
	blocks, err := unarmour(data, entryBlock, signatureBlock, specBlock, valueBlock)
	if err != nil {
		return nil, err
	}
	return &api.Proposal{Entry: &api.SignedEntry{Body: blocks[entryBlock][0], Signatures: blocks[signatureBlock]}, Specs: blocks[specBlock], Values: blocks[valueBlock]}, nil
}

// readFile returns the content of a file or a pipe. CI systems pass keys through pipes.
func readFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, durable.InputError("", err)
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, fileMax+1))
	if len(data) > fileMax {
		return nil, warden.Errorf(warden.CodeTooLarge, "", "the file has more than %d bytes", fileMax)
	}
	return data, durable.InputError("", err)
}

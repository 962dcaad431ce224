package signer

import (
	"cmp"
	"encoding/base64"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

	"warden"
	"warden/api"
	"warden/guard"
)

const (
	privateMark = "PRIVATE KEY-----"
	// These lines enclose a public key as PuTTY and `ssh-keygen -e` save it (RFC 4716).
	exportBegin = "---- BEGIN SSH2 PUBLIC KEY ----"
	exportEnd   = "---- END SSH2 PUBLIC KEY ----"
)

// ReadPublicKeys is ParsePublicKeys for a file. A key without a comment gets the file's name.
func ReadPublicKeys(path string) (keys []*api.Signer, err error) {
	data, err := readFile(path)
	if err == nil {
		keys, err = ParsePublicKeys(data)
	}
	for _, k := range keys {
		k.Name = cmp.Or(k.Name, strings.TrimSuffix(filepath.Base(path), ".pub"))
	}
	return keys, warden.Wrap("reading the public key "+path, err)
}

// ParsePublicKeys reads public keys in the format of OpenSSH or of RFC 4716. Its errors quote
// nothing from the file. Errors: CodeInvalid.
func ParsePublicKeys(data []byte) (keys []*api.Signer, err error) {
	const hint = "name the file that ends in .pub, which `ssh-keygen` writes beside the private key"
	for lines := textLines(data); len(lines) > 0; lines = lines[1:] {
		var (
			key     ssh.PublicKey
			comment string
		)
		switch line := lines[0]; {
		case line[0] == '#':
			continue
		case strings.Contains(line, privateMark):
			return nil, warden.Hint(invalid("the file has a private key"), hint)
		case line == exportBegin && slices.Contains(lines, exportEnd):
			end := slices.Index(lines, exportEnd)
			key, comment, err = parseExported(lines[1:end])
			lines = lines[end:]
		default:
			key, comment, _, _, err = ssh.ParseAuthorizedKey([]byte(strings.Join(strings.Fields(line), " ")))
		}
		if err != nil {
			return nil, warden.Hint(invalid("the file has a line that is not an SSH key"), hint)
		}
		keys = append(keys, &api.Signer{Key: key.Marshal(), Name: strings.ToValidUTF8(comment, "?")})
	}
	if len(keys) == 0 {
		return nil, warden.Hint(invalid("the file has no key"), hint)
	}
	return keys, nil
}

func parseExported(lines []string) (key ssh.PublicKey, comment string, err error) {
	var encoded []byte
	for line := range strings.SplitSeq(strings.ReplaceAll(strings.Join(lines, "\n"), "\\\n", ""), "\n") {
		if tag, value, isHeader := strings.Cut(line, ":"); !isHeader {
			encoded = append(encoded, line...)
		} else if strings.EqualFold(tag, "Comment") {
			comment = strings.Trim(value, ` "`)
		}
	}
	wire, err := base64.StdEncoding.AppendDecode(nil, encoded)
	if err == nil {
		key, err = ssh.ParsePublicKey(wire)
	}
	return key, comment, err
}

// Fingerprint returns the fingerprint of a signer's key, as `ssh-keygen -l` prints it.
func Fingerprint(s *api.Signer) string {
	return "SHA256:" + base64.RawStdEncoding.EncodeToString(guard.Sum(s.GetKey()).Bytes())
}

// Names describes signers for people. A name proves nothing, so each has its fingerprint.
func Names(signers ...*api.Signer) string {
	var names []string
	for _, s := range signers {
		names = append(names, quote(s.GetName())+" ("+Fingerprint(s)+")")
	}
	return strings.Join(names, ", ")
}

package guard

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"

	"warden"
	"warden/internal/textfile"
)

// A zone key file has one line for each key, oldest first: keyWord, the zone, the key's ID and the
// seed in hexadecimal. The ID reveals a mistyped seed. A line that starts with # is a comment.
const keyWord = "WARDEN-ZONE-KEY-1"

// KeyFileMax bounds a zone key file, in bytes.
const KeyFileMax = 64 << 10

// QuotesKey reports whether a text has a line of a zone key file, so that no message may repeat it.
func QuotesKey(text string) bool { return bytes.Contains([]byte(text), []byte(keyWord)) }

// Encode returns the content of a zone key file. The caller should clear the result after use.
func (k *Keys) Encode() []byte {
	// The capacity suffices, so no copy of a seed is left behind.
	out := fmt.Appendf(make([]byte, 0, 256*(len(k.all)+1)), "# This file opens all secrets of zone %s. Never copy it to a manager.\n", k.zone)
	for _, z := range k.all {
		out = fmt.Appendf(out, "%s %s %s ", keyWord, k.zone, KeyID(z.public))
		_ = z.seed.Use(func(seed []byte) error { // A seed is never wiped, so Use cannot fail.
			out = append(hex.AppendEncode(out, seed), '\n')
			return nil
		})
	}
	return out
}

// ParseKeys reads a zone key file. Its errors quote nothing from the file. Errors: CodeInvalid,
// CodeTooLarge.
func ParseKeys(data []byte) (*Keys, error) {
	if len(data) > KeyFileMax {
		return nil, tooLarge("the file is too large for a zone key file")
	}
	keys, number := &Keys{}, 0
	text := bytes.ReplaceAll(textfile.Decode(data), []byte("\r\n"), []byte("\n"))
	defer clear(text)
	for i := range text {
		if text[i] == '\r' {
			text[i] = '\n'
		}
	}
	for line := range bytes.Lines(text) {
		number++
		words := bytes.Fields(line)
		if len(words) == 0 || words[0][0] == '#' {
			continue
		}
		if len(words) != 4 || !bytes.EqualFold(words[0], []byte(keyWord)) {
			return nil, warden.Hint(invalid("line %d is not a zone key", number), "use the file that `wardenctl zone guard` wrote")
		}
		zone := string(bytes.ToLower(words[1]))
		seed, err := hex.AppendDecode(nil, words[3])
		if err != nil || len(seed) != seedBytes || warden.CheckName("zone", zone) != nil {
			return nil, invalid("the zone key in line %d is damaged", number)
		}
		if !slices.Contains([]string{"", zone}, keys.zone) {
			return nil, invalid("line %d has the key of a second zone", number)
		}
		keys.zone = zone
		keys, err = keys.with(seed)
		if err != nil {
			return nil, err
		}
		if !bytes.EqualFold(words[2], []byte(KeyID(keys.Public()))) {
			return nil, invalid("the zone key in line %d is damaged", number)
		}
	}
	if len(keys.all) == 0 {
		return nil, invalid("the file has no zone key")
	}
	return keys, nil
}

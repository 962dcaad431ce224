package keyio

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"filippo.io/age"

	"warden"
	"warden/backup/backupkey"
	"warden/internal/typed"
)

// ParseRecipients reads public keys of age and SSH, one on each line, and returns each key once. It
// skips comments and empty lines, and an age key may be wrapped. No error quotes the text. Errors:
// CodeInvalid.
func ParseRecipients(text string) (all []backupkey.Recipient, _ error) {
	keys, lines := splitRecipients(text)
	if len(keys) == 0 || backupkey.IsPrivate(text) {
		keys = []string{text} // ParseRecipient says what is wrong.
	}
	for i, key := range keys {
		r, err := backupkey.ParseRecipient(key)
		if err != nil && len(keys) > 1 {
			err = warden.Wrap(fmt.Sprintf("line %d", lines[i]), err)
		}
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(all, func(earlier backupkey.Recipient) bool { return earlier.Key == r.Key }) {
			all = append(all, r)
		}
	}
	return all, CheckMix(all)
}

// splitRecipients returns the text of each key, and the number of its first line.
func splitRecipients(text string) (keys []string, lines []int) {
	inAgeKey := false
	for i, line := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text), "\n") {
		line = typed.Tidy(line)
		bare, _, _ := strings.Cut(line, "#")
		startsAgeKey := strings.HasPrefix(strings.ToLower(bare), "age1")
		switch {
		case bare == "":
		case startsAgeKey:
			keys, lines, inAgeKey = append(keys, bare), append(lines, i+1), true
		case inAgeKey && !strings.Contains(bare, "-"): // The type of each SSH key has a dash.
			keys[len(keys)-1] += bare
		default:
			keys, lines, inAgeKey = append(keys, line), append(lines, i+1), false
		}
	}
	return keys, lines
}

// CheckMix refuses valid recipients to which age cannot encrypt one file. Errors: CodeInvalid.
func CheckMix(all []backupkey.Recipient) error {
	for _, r := range all {
		if _, err := age.Encrypt(io.Discard, all[0].Age, r.Age); err != nil {
			return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "post-quantum keys cannot be mixed with other keys"),
				"give only keys that start with age1pq1, or none of them")
		}
	}
	return nil
}

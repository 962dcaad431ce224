package fuzz_test

import (
	"bytes"
	"io"
	"os"
	"testing"

	"filippo.io/age"

	"warden"
	"warden/backup"
	"warden/backup/backupkey"
)

const sshRecipient = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIDtqJ7zOtqQtYqOo0CpvDXNlMhV3HeJDpjrASKGLWdop alice"

// storedBackup returns a backup of real daemons, and its key.
func storedBackup(f *testing.F) ([]byte, *age.HybridIdentity) {
	file, err := os.ReadFile("../backup/testdata/format1.age")
	if err != nil {
		f.Fatal(err)
	}
	text, err := os.ReadFile("../backup/testdata/format1.key")
	if err != nil {
		f.Fatal(err)
	}
	keys, err := backupkey.Parse(text, nil)
	if err != nil {
		f.Fatal(err)
	}
	return file, keys[0].(*age.HybridIdentity)
}

// FuzzBackup: a file, or any content that is encrypted to the right key, is refused with a
// documented code or yields its records.
func FuzzBackup(f *testing.F) {
	file, key := storedBackup(f)
	r, err := age.Decrypt(bytes.NewReader(file), key)
	if err != nil {
		f.Fatal(err)
	}
	plain, err := io.ReadAll(r)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(file[:2000], false)
	f.Add(append(bytes.TrimRight(plain, "\x00"), 0, 0, 0, 0), true)
	f.Add([]byte("warden-backup/1\nM\xff\xff\xff\xff"), true)
	f.Fuzz(func(t *testing.T, data []byte, encrypt bool) {
		if encrypt {
			sealed, err := age.EncryptReader(bytes.NewReader(data), key.Recipient())
			if err == nil {
				data, err = io.ReadAll(sealed)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		switch opened, err := backup.Open(bytes.NewReader(data), key); warden.CodeOf(err) {
		case warden.CodeInvalid, warden.CodeCorrupt, warden.CodeUnsupported, warden.CodeWrongKey:
		case "":
			if err := opened.Records(func([]byte) error { return nil }); err != nil {
				t.Fatalf("Records of a file that opens = %v", err)
			}
		default:
			t.Fatalf("Open = %v [%s]", err, warden.CodeOf(err))
		}
	})
}

// FuzzBackupKey: a recipient has one spelling, and no text is both a recipient and a private key.
func FuzzBackupKey(f *testing.F) {
	_, key := storedBackup(f)
	f.Add(key.String())
	f.Add("# safe\r\n" + key.Recipient().String())
	f.Add(sshRecipient)
	f.Fuzz(func(t *testing.T, text string) {
		keys, _ := backupkey.Parse([]byte(text), nil)
		r, err := backupkey.ParseRecipient(text)
		if err != nil {
			return
		}
		if again, err := backupkey.ParseRecipient(r.Key); err != nil || again.Key != r.Key || len(keys) > 0 {
			t.Fatalf("ParseRecipient(%q) = %q, %v, beside %d private keys", r.Key, again.Key, err, len(keys))
		}
	})
}

package signer

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"warden"
	"warden/api"
	"warden/test/guardtest"
)

func answer(passphrase string) Passphrase {
	return func(context.Context) ([]byte, error) { return []byte(passphrase), nil }
}

// signsForOpenSSH signs with the key at path, and lets ssh-keygen verify the signature.
func signsForOpenSSH(t *testing.T, path string, ask Passphrase) {
	t.Helper()
	entry, dir := &api.SignedEntry{Body: []byte("an entry")}, t.TempDir()
	key, err := OpenKey(t.Context(), path, ask)
	wantCode(t, "OpenKey", err, "")
	wantCode(t, "Sign", key.Sign(t.Context(), entry, ask), "")
	public := must(os.ReadFile(strings.TrimSuffix(path, ".pub") + ".pub"))
	wantCode(t, "writing", writeFile(filepath.Join(dir, "signers"), append([]byte("alice "), public...)), "")
	wantCode(t, "writing", writeFile(filepath.Join(dir, "sig"), armour(signatureBlock, entry.Signatures...)), "")
	cmd := exec.Command("ssh-keygen", "-Y", "verify", "-f", "signers", "-I", "alice", "-n", "warden-charter-v1", "-s", "sig")
	cmd.Dir, cmd.Stdin = dir, bytes.NewReader(entry.Body)
	out, err := cmd.CombinedOutput()
	wantCode(t, "ssh-keygen: "+string(out), err, "")
	wantText(t, string(out), Fingerprint(key.Signer()))
}

func TestKeysOfOpenSSH(t *testing.T) {
	t.Setenv("SSH_AUTH_SOCK", guardtest.Agent(t))
	for _, flags := range []string{"-t ed25519", "-t ecdsa", "-t rsa -b 2048", "-t ecdsa -m PEM"} {
		path := guardtest.KeyFile(t, "alice", strings.Fields(flags)...)
		signsForOpenSSH(t, path, nil)
		_, err := OpenKey(t.Context(), path+".pub", nil)
		wantCode(t, "OpenKey(a public key that the agent lacks)", err, warden.CodeNotFound)
		must(exec.Command("ssh-add", path).Output())
		signsForOpenSSH(t, path+".pub", nil)
		// The agent spares the passphrase.
		must(exec.Command("ssh-keygen", "-p", "-a", "1", "-P", "", "-N", "sesame", "-f", path).Output())
		signsForOpenSSH(t, path, nil)
	}
}

func TestPassphrases(t *testing.T) {
	t.Setenv("SSH_AUTH_SOCK", "")
	path := guardtest.KeyFile(t, "alice", "-N", "sesame", "-a", "1")
	for _, wrong := range []string{"", "barley"} {
		wantCode(t, "Sign(a wrong passphrase)", must(OpenKey(t.Context(), path, nil)).Sign(t.Context(), &api.SignedEntry{}, answer(wrong)), warden.CodeWrongKey)
	}
	signsForOpenSSH(t, path, answer("sesame"))
	signsForOpenSSH(t, guardtest.KeyFile(t, "alice", "-N", "sesame", "-t", "ecdsa", "-m", "PEM"), answer("sesame"))
}

func TestKeysAsPeopleSaveThem(t *testing.T) {
	t.Setenv("SSH_AUTH_SOCK", "")
	path := guardtest.KeyFile(t, "alice")
	private, public := string(must(os.ReadFile(path))), string(must(os.ReadFile(path+".pub")))
	want := must(OpenKey(t.Context(), path, nil)).Signer()
	saved := func(text string) []string {
		crlf := strings.ReplaceAll(text, "\n", "\r\n")
		return []string{crlf, "\ufeff" + text, strings.TrimSpace(text), "\n  " + strings.ReplaceAll(text, "\n", " \r  "),
			must(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(crlf))}
	}
	for _, text := range []string{public, "# Alice\nrestrict " + public, string(must(exec.Command("ssh-keygen", "-e", "-f", path+".pub").Output()))} {
		for _, variant := range saved(text) {
			if got, err := ParsePublicKeys([]byte(variant)); len(got) != 1 || !bytes.Equal(got[0].Key, want.Key) {
				t.Errorf("ParsePublicKeys(%q) = %v, %v, want the key", variant, got, err)
			}
		}
	}
	for _, variant := range saved(private) {
		wantCode(t, "writing", os.WriteFile(path, []byte(variant), 0o600), "")
		signsForOpenSSH(t, path, nil)
	}
	for _, bad := range []string{"", private, public[:40], public + "text"} {
		_, err := ParsePublicKeys([]byte(bad))
		wantCode(t, "ParsePublicKeys(no public key)", err, warden.CodeInvalid)
	}
}

package autolock_test

import (
	"bytes"
	"encoding/hex"
	"encoding/pem"
	"os"
	"regexp"
	"testing"

	"warden"
	"warden/autolock"
)

// hexWrapper has no key, so that it can unwrap the stored file of version 2.
type hexWrapper struct{}

func (hexWrapper) Wrap(key []byte) ([]byte, error)       { return hex.AppendEncode(nil, key), nil }
func (hexWrapper) Unwrap(wrapped []byte) ([]byte, error) { return hex.AppendDecode(nil, wrapped) }

func withHostKey(t *testing.T, n node) node {
	t.Helper()
	var err error
	if n.id.HostKey, err = autolock.NewHostKey(hexWrapper{}); err != nil {
		t.Fatal(err)
	}
	return n
}

func openByHost(file []byte) (autolock.Identity, error) {
	f, err := autolock.ParseKeyFile(file)
	if err != nil {
		return autolock.Identity{}, err
	}
	return f.UnlockWith(hexWrapper{})
}

func TestEitherKeyOpensAFileWithAHostKey(t *testing.T) {
	unlock, n := newUnlockKey(t), withHostKey(t, newNode(t, testCluster, "manager"))
	to := unlock.Recipient()
	path, file := write(t, n, &to)
	id, err := open(file, unlock)
	if err != nil || !same(id, n) || !bytes.Contains(file, []byte("Version: 2\n")) {
		t.Fatalf("Unlock = %v, want the identity from a file of version 2", err)
	}
	_, file = write(t, node{id: id}, &to) // A renewal needs no wrapper.
	if id, err := openByHost(file); err != nil || !same(id, n) {
		t.Errorf("UnlockWith = %v, want the identity", err)
	}
	if err := autolock.WriteKeyFile(path, id, nil); warden.CodeOf(err) != warden.CodeInvalid {
		t.Errorf("WriteKeyFile(a host key, no recipient) = %v, want [invalid]", err)
	}
	id.HostKey = nil
	_, file = write(t, node{id: id}, &to)
	if _, err := openByHost(file); warden.CodeOf(err) != warden.CodeInvalid || !bytes.Contains(file, []byte("Version: 1\n")) {
		t.Errorf("UnlockWith(no host key) = %v, want [invalid] from a file of version 1", err)
	}
}

// A manager seals its next keys to both public keys of its file, so each box must vouch for both.
func TestI9PlantedKeysAreRefused(t *testing.T) {
	unlock, n := newUnlockKey(t), newNode(t, testCluster, "manager")
	to, otherTo := unlock.Recipient(), newUnlockKey(t).Recipient()
	_, plain := write(t, n, &to)
	_, own := write(t, withHostKey(t, n), &to)
	_, other := write(t, withHostKey(t, n), &otherTo)
	tail := regexp.MustCompile(`(?s)-----BEGIN WARDEN (HOST KEY|DIGEST).*`)
	for name, file := range map[string][]byte{"added": bytes.Replace(plain, []byte("Version: 1"), []byte("Version: 2"), 1), "replaced": own} {
		if _, err := open(redigest(tail.ReplaceAllLiteral(file, tail.Find(other))), unlock); warden.CodeOf(err) != warden.CodeForeign {
			t.Errorf("Unlock(host key %s) = %v, want [foreign]", name, err)
		}
	}
	header, _ := pem.Decode(other)
	_, rest := pem.Decode(own)
	if _, err := openByHost(redigest(append(pem.EncodeToMemory(header), rest...))); warden.CodeOf(err) != warden.CodeForeign {
		t.Errorf("UnlockWith(recipient replaced) = %v, want [foreign]", err)
	}
}

// A host key has both of its halves, and stands only in a locked file.
func TestMalformedHostKeysAreRefused(t *testing.T) {
	n, to := newNode(t, testCluster, "manager"), newUnlockKey(t).Recipient()
	_, unlocked := write(t, n, nil)
	_, locked := write(t, withHostKey(t, n), &to)

	halved := blocks(t, locked)
	host := len(halved) - 3 // before its box and the digest
	halved[host].Bytes = halved[host].Bytes[:len(to)]

	added := blocks(t, unlocked)
	added[0].Headers["Version"] = "2"
	added = append(added[:len(added)-1], blocks(t, locked)[host:]...)

	for name, file := range map[string][]byte{"without its wrapped half": join(halved), "in an unlocked file": join(added)} {
		if _, err := autolock.ParseKeyFile(file); warden.CodeOf(err) != warden.CodeCorrupt {
			t.Errorf("ParseKeyFile(a host key %s) = %v, want [corrupt]", name, err)
		}
	}
}

// The file holds the identity of v1-sealed.key, and a host key.
func TestFilesOfVersion2StayReadable(t *testing.T) {
	read := func(name string) []byte {
		data, err := os.ReadFile("testdata/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	unlock, err := autolock.ParseUnlockKey(read("v1-unlock.txt"))
	if err != nil {
		t.Fatal(err)
	}
	want, err := open(read("v1-sealed.key"), unlock)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := openByHost(read("v2-sealed.key")); err != nil || !same(got, node{id: want, key: []byte(reveal(t, want.Key))}) {
		t.Errorf("UnlockWith = %v, want the identity of v1-sealed.key", err)
	}
}

package backup_test

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"filippo.io/age/armor"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/backup"
	"warden/backup/backupkey"
	"warden/ca/pemfile"
	"warden/clusterkeys"
	"warden/secrets"
	"warden/store"
	"warden/store/storetest"
	"warden/test/agetest"
	"warden/test/backuptest"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func wantError(t *testing.T, what string, err error, code warden.Code, text string) {
	t.Helper()
	if warden.CodeOf(err) != code || !strings.Contains(fmt.Sprint(err), text) {
		t.Errorf("%s = %v [%s], want %q [%s]", what, err, warden.CodeOf(err), text, code)
	}
}

func write(t *testing.T, from backup.Source) []byte {
	t.Helper()
	var file bytes.Buffer
	_, err := backup.Write(t.Context(), &file, from)
	check(t, err)
	return file.Bytes()
}

func open(t *testing.T, file []byte, keys ...age.Identity) *backup.File {
	t.Helper()
	f, err := backup.Open(bytes.NewReader(file), keys...)
	check(t, err)
	tree := f.AuditStart
	check(t, f.Records(func(line []byte) error {
		tree.Append(line)
		_, err := audit.ParseRecord(line)
		return err
	}))
	if tree != f.State.View().AuditTree() {
		t.Fatal("the records do not lead from AuditStart to the tree of the state")
	}
	return f
}

func refusal(file []byte, key age.Identity) error {
	_, err := backup.Open(bytes.NewReader(file), key)
	return err
}

func TestBackupHoldsTheWholeState(t *testing.T) {
	c := backuptest.Filled(t, 200, 100)
	file := write(t, c.Source())
	f := open(t, file, must(agetest.ClassicKey()), c.Key)
	var got, want bytes.Buffer
	check(t, f.State.View().Write(&got))
	check(t, c.View().Write(&want))
	if !bytes.Equal(got.Bytes(), want.Bytes()) || f.Manifest.NodeId != c.NodeID || f.AuditStart.Size() != 0 || f.AuditGap != "" {
		t.Errorf("Open = %v with %d bytes of state and the gap %q, want all %d bytes and all records", f.Manifest, got.Len(), f.AuditGap, want.Len())
	}
	if bytes.Contains(file, c.View().Cluster().Keyset) || bytes.Contains(file, []byte("secret1")) {
		t.Error("the file has a part of the state in clear")
	}
}

func TestAnArmoredBackupOpens(t *testing.T) {
	c := backuptest.Filled(t, 0, 1)
	text := bytes.NewBufferString("\ufeff")
	w := armor.NewWriter(text)
	must(w.Write(write(t, c.Source())))
	w.Close()
	file := bytes.ReplaceAll(text.Bytes(), []byte("\n"), []byte("\r\n"))
	if err := refusal(file, c.Key); err != nil {
		t.Errorf("Open of the output of age -a = %v", err)
	}
	wantError(t, "Open of half that text", refusal(file[:len(file)/2], c.Key), warden.CodeCorrupt, "cut or damaged")
}

func TestDamageIsRefusedByName(t *testing.T) {
	c := backuptest.Filled(t, 0, 60)
	file := write(t, c.Source())
	header := len(must(age.ExtractHeader(bytes.NewReader(file))))
	places := []int{30, 45, 70, 500, header - 10, header, header + 15, header + 16}
	for end := len(file); end > header+16; end -= 64<<10 + 16 {
		places = append(places, end-40000, end-17, end-16, end-1, min(end, len(file)-2))
	}
	for _, at := range places {
		wantError(t, fmt.Sprint("Open of a file cut at ", at), refusal(file[:at], c.Key), warden.CodeCorrupt, "cut short")
		changed := slices.Clone(file)
		changed[at] ^= 1
		wantError(t, fmt.Sprint("Open of a file changed at ", at), refusal(changed, c.Key), warden.CodeCorrupt, "changed or damaged")
	}
	wantError(t, "Open of a longer file", refusal(append(slices.Clone(file), '\n'), c.Key), warden.CodeCorrupt, "changed or damaged")
	wantError(t, "Open of an empty file", refusal(nil, c.Key), warden.CodeCorrupt, "empty")
	wantError(t, "Open with CRLF", refusal(bytes.ReplaceAll(file, []byte("\n"), []byte("\r\n")), c.Key), warden.CodeCorrupt, "as if it were text")
	wantError(t, "Open of a web page", refusal([]byte("<html>403"), c.Key), warden.CodeInvalid, "not a Warden backup")
	wantError(t, "Open with another key", refusal(file, must(age.GenerateHybridIdentity())), warden.CodeWrongKey, backupkey.IDOf(c.Key)+" of cluster "+c.ID)
}

// Anybody can encrypt to a recipient, so good encryption proves nothing about the content.
func TestBadContentIsRefusedByName(t *testing.T) {
	c := backuptest.Filled(t, 0, 1)
	v := c.View()
	plain := string(must(io.ReadAll(must(age.Decrypt(bytes.NewReader(write(t, c.Source())), c.Key)))))
	spoil := func(part []byte) string {
		return strings.Replace(plain, string(part), string(part[:len(part)-1])+string([]byte{part[len(part)-1] ^ 1}), 1)
	}
	var snapshot bytes.Buffer
	check(t, v.Write(&snapshot))
	header := snapshot.String()[:16]
	newer := strings.Replace(header, string([]byte{8, warden.ApplyVersion}), string([]byte{8, warden.ApplyVersion + 1}), 1)
	for _, row := range []struct {
		plain string
		code  warden.Code
		text  string
	}{
		{plain, "", ""},
		{"a letter", warden.CodeInvalid, "not a Warden backup"},
		{strings.Replace(plain, "backup/1", "backup/2", 1), warden.CodeUnsupported, "has format 2"},
		{strings.Replace(plain, header, newer, 1), warden.CodeUnsupported, "newer version"},
		{plain[:1000], warden.CodeCorrupt, "cut short"},
		{plain + "x", warden.CodeCorrupt, "after the last frame"},
		{strings.Replace(plain, c.ID, warden.NewID(), 1), warden.CodeCorrupt, "manifest"},
		{spoil(v.SecretVersion(v.Secrets()[0].Id, 1).Ciphertext), warden.CodeCorrupt, `secret "secret0" does not open`},
		{spoil(v.Cluster().SealedRootKey), warden.CodeCorrupt, "root-ca-key"},
		{spoil(v.Cluster().IssuingCert), warden.CodeCorrupt, "not signed by the root"},
		{spoil([]byte(`"action`)), warden.CodeCorrupt, "audit records"},
	} {
		var file bytes.Buffer
		w := must(age.Encrypt(&file, c.Key.Recipient()))
		must(io.WriteString(w, row.plain))
		check(t, w.Close())
		wantError(t, "Open", refusal(file.Bytes(), c.Key), row.code, row.text)
	}
}

func TestRootProvesTheOrigin(t *testing.T) {
	c := backuptest.New(t)
	genuine := c.View().Cluster()
	root := must(x509.ParseCertificate(genuine.RootCert))
	check(t, open(t, write(t, c.Source()), c.Key).CheckRoot(root))

	// The other cluster has the same ID, certificates that have expired, and no root key.
	other, _, err := clusterkeys.NewRecord(c.ID, clusterkeys.Maker{Now: time.Date(1980, 1, 1, 0, 0, 0, 0, time.UTC), LeafTTL: time.Hour})
	check(t, err)
	other.BackupRecipients, other.SealedRootKey = genuine.BackupRecipients, nil
	file := func() []byte {
		s := storetest.New(t, store.Wrap(other))
		return write(t, backup.Source{NodeID: c.NodeID, View: s.View(), Log: s.Audit()})
	}
	f := open(t, file(), c.Key)
	check(t, f.CheckRoot(root, must(x509.ParseCertificate(other.RootCert))))
	wantError(t, "CheckRoot", f.CheckRoot(root), warden.CodeWrongCluster, "another cluster")
	other.OldRoots = []*api.OldRoot{{Cert: genuine.RootCert}}
	wantError(t, "CheckRoot of an old root", open(t, file(), c.Key).CheckRoot(root), warden.CodeWrongCluster, "has replaced")
	other.RootCert, other.IssuingCert = genuine.RootCert, genuine.IssuingCert
	wantError(t, "Open with copied certificates", refusal(file(), c.Key), warden.CodeCorrupt, "does not belong to the issuing CA")
}

func TestRecordsNoticesAnotherFile(t *testing.T) {
	c := backuptest.New(t)
	file := write(t, c.Source())
	f := open(t, file, c.Key)
	copy(file, write(t, c.Source()))
	wantError(t, "Records", f.Records(func([]byte) error { return nil }), warden.CodeCorrupt, "changed")
}

// Real daemons wrote format1.age. Every later version must read it, so never write it again.
func TestFormat1StaysReadable(t *testing.T) {
	keys := must(backupkey.Parse(must(os.ReadFile("testdata/format1.key")), nil))
	f := open(t, must(os.ReadFile("testdata/format1.age")), keys...)
	check(t, f.CheckRoot(must(pemfile.Certificates(must(os.ReadFile("testdata/format1-root.pem"))))...))
	v := f.State.View()
	c, secret := v.Cluster(), v.SecretVersion(v.SecretByName("db-password").GetId(), 1)
	value := must(secrets.OpenVersion(must(secrets.ParseKeyset(c.Keyset)), c.Id, secret.SecretId, 1, secret.Ciphertext, secret.WrappedKey))
	check(t, value.Use(func(value []byte) error {
		got := fmt.Sprintln(v.Node(f.Manifest.NodeId).GetHostname(), c.Autolock, len(v.Nodes()), v.Operators()[0].Name, v.Tasks()[0].ServiceName, string(value))
		if want := "m1 true 2 cron db s3cret\n"; got != want {
			t.Errorf("the backup has %q, want %q", got, want)
		}
		return nil
	}))
}

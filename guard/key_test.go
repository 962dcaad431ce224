package guard_test

import (
	"bytes"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/test/guardtest"
)

func TestOnlyTheListedValueOpens(t *testing.T) {
	z := guardtest.New(t, "pci")
	forged, err := z.Charter.Draft().AddValue(&api.ValueLine{Name: "token"}, []byte("forged"))
	wantCode(t, "AddValue", err, "")
	line := &api.ValueLine{Name: "token"}
	stored := z.Value(line, "s3cret")
	rotated, err := z.Keys.Rotated()
	wantCode(t, "Rotated", err, "")
	value, err := rotated.Open(line, stored)
	wantCode(t, "Open", err, "")
	err = value.Use(func(b []byte) error {
		if string(b) != "s3cret" || bytes.Contains(stored, b) {
			t.Errorf("Open = %q, want a value that the ciphertext hides", b)
		}
		return nil
	})
	wantCode(t, "Use", err, "")
	_, err = z.Keys.Open(line, forged)
	wantCode(t, "Open(a value that somebody else has sealed)", err, warden.CodeUnauthentic)
	for _, other := range []*api.ValueLine{{Name: "other", Version: 1, Hash: line.Hash}, {Name: "token", Version: 2, Hash: line.Hash}} {
		_, err = z.Keys.Open(other, stored)
		wantCode(t, "Open(another name or version)", err, warden.CodeUnauthentic)
	}
	_, err = guardtest.New(t, "pci").Keys.Open(line, stored)
	wantCode(t, "Open with another key", err, warden.CodeWrongKey)
}

func TestTheLimitOfAValueIncludesItsSeal(t *testing.T) {
	z := guardtest.New(t, "pci")
	overhead := len(z.Value(&api.ValueLine{Name: "small"}, "x")) - len("x")
	most := warden.SecretBytesMax - overhead
	z.Value(&api.ValueLine{Name: "large"}, strings.Repeat("x", most))
	_, err := z.Charter.Draft().AddValue(&api.ValueLine{Name: "large"}, make([]byte, most+1))
	wantCode(t, "AddValue(one byte too many)", err, warden.CodeTooLarge)
}

func TestKeyFilesAsPeopleSaveThem(t *testing.T) {
	old := guardtest.New(t, "pci").Keys
	keys, err := old.Rotated()
	wantCode(t, "Rotated", err, "")
	text := string(keys.Encode())
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	wantCode(t, "encoding", err, "")
	for i, saved := range []string{text, wide, "\ufeff" + text, strings.ToUpper(text), strings.TrimSpace(text), strings.ReplaceAll(text, "\n", " \r\n\t"), strings.ReplaceAll(text, "\n", "\r")} {
		if got, err := guard.ParseKeys([]byte(saved)); err != nil || string(got.Encode()) != text || !got.Has(old.Public()) {
			t.Errorf("ParseKeys(variant %d) = %v, want the same keys", i, err)
		}
	}
	for _, damaged := range []string{"", text[:len(text)-9], text[:len(text)-17] + strings.Repeat("0", 16), text + string(guardtest.New(t, "web").Keys.Encode())} {
		_, err := guard.ParseKeys([]byte(damaged))
		wantCode(t, "ParseKeys(a damaged file)", err, warden.CodeInvalid)
	}
}

func TestAStatementIsFreshAndHasTheChartersKey(t *testing.T) {
	z := guardtest.New(t, "pci")
	nonce := bytes.Repeat([]byte{1}, guard.NonceBytes)
	read := func(keys *guard.Keys, asked []byte) error {
		signed, err := keys.Attest(&api.NodeStatement{Zone: "pci", Nonce: nonce})
		wantCode(t, "Attest", err, "")
		_, err = z.Charter.Statement(signed, asked)
		return err
	}
	rotated, err := z.Keys.Rotated()
	wantCode(t, "Rotated", err, "")
	wantCode(t, "Statement before the new key is signed", read(rotated, nonce), "")
	wantCode(t, "Statement(another nonce)", read(rotated, make([]byte, guard.NonceBytes)), warden.CodeUnauthentic)
	z.Rules(func(r *api.CharterRules) { r.Key = rotated.Public() })
	wantCode(t, "Statement with the new key", read(rotated, nonce), "")
	wantCode(t, "Statement with the replaced key", read(z.Keys, nonce), warden.CodeUnauthentic)
}

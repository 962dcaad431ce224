package tpm

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/test/swtpm"
	"warden/test/testcluster"
)

func must[T any](t testing.TB) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

const secret = "the content of the box"

func wantOpens(t *testing.T, d Device, what string, text []byte) {
	t.Helper()
	if got, err := d.Unbox(text); string(got) != secret || err != nil {
		t.Errorf("Unbox(%s) = %q, %v, want the content", what, got, err)
	}
}

func wantRefusal(t *testing.T, d Device, text []byte, code warden.Code, cause string) {
	t.Helper()
	_, err := d.Unbox(text)
	if warden.CodeOf(err) != code || !strings.Contains(fmt.Sprint(err), cause) || warden.HintOf(err) == "" {
		t.Errorf("Unbox(%.60q) = %v, want [%s], %q and a hint", text, err, code, cause)
	}
}

func TestOnlyItsTPMOpensABox(t *testing.T) {
	t.Parallel()
	own, other := New(t.Context(), swtpm.New(t).Socket), New(t.Context(), "swtpm:path="+swtpm.New(t).Socket)
	box, foreign := must[[]byte](t)(own.Wrap([]byte(secret))), must[[]byte](t)(other.Wrap([]byte("other")))
	wantRefusal(t, other, box, warden.CodeWrongKey, must[*Key](t)(other.Key()).ID())

	var utf16 []byte
	for _, r := range "\ufeff" + string(box) + "\r\n" {
		utf16 = append(utf16, byte(r), byte(r>>8))
	}
	for what, text := range map[string]string{
		"a box":                  string(box),
		"UTF-16":                 string(utf16),
		"indented user data":     fmt.Sprintf("\ufeff# w1\r\n    \"%s\" # mine\r\n", box),
		"the same box twice":     fmt.Sprintf("%s\n%s\n%[1]s", box, foreign),
		"a damaged box of other": fmt.Sprintf("%s\n%s", foreign[:60], box),
		"thousands of hosts":     strings.Repeat(string(foreign)+"\n", FileMax/2/len(foreign)) + string(box),
	} {
		wantOpens(t, own, what, []byte(text))
	}
	second := must[[]byte](t)(own.Wrap([]byte("second")))
	wantRefusal(t, own, slices.Concat(box, []byte("\n"), second), warden.CodeInvalid, "2 boxes")
	wantRefusal(t, own, bytes.Replace(box, []byte("-1-"), []byte("-2-"), 1), warden.CodeCorrupt, "newer")

	// The emulator has room for three objects, so a handle that a failure leaves would show here.
	for at := len(boxPrefix + "p256-0123456789abcdef-"); at < len(box)-1; at += 7 {
		wantRefusal(t, own, box[:at], warden.CodeCorrupt, "damaged")
		changed := bytes.Clone(box)
		changed[at] = 'A'
		if box[at] != 'A' {
			wantRefusal(t, own, changed, warden.CodeCorrupt, "damaged")
		}
	}
	wantOpens(t, own, "a box after failures", box)
}

func TestABoxOutlastsWhatHappensToItsTPM(t *testing.T) {
	t.Parallel()
	testcluster.Need(t, "tpm2_pcrextend")
	m := swtpm.New(t)
	d := New(t.Context(), m.Socket)
	var boxes [][]byte
	for _, algorithm := range []string{"ecc", "rsa"} {
		path := filepath.Join(t.TempDir(), "ek.pem")
		m.Tool("tpm2_createek", "-G", algorithm, "-c", path+".context", "-f", "pem", "-u", path)
		m.Tool("tpm2_flushcontext", "-t")
		keys := must[[]*Key](t)(ParseKeys(must[[]byte](t)(os.ReadFile(path))))
		boxes = append(boxes, must[[]byte](t)(keys[0].Seal([]byte(secret))))
	}
	after := func(event string) {
		t.Helper()
		wantOpens(t, d, "P-256, after "+event, boxes[0])
		wantOpens(t, d, "RSA, after "+event, boxes[1])
	}
	for range 10 {
		wantOpens(t, d, "P-256, before a power cut", boxes[0])
		m.Kill()
		m.Start()
	}
	after("ten power cuts")
	m.Tool("tpm2_pcrextend", "7:sha256="+strings.Repeat("1", 64))
	after("a change of PCR 7")
	m.Tool("tpm2_clear", "-c", "platform")
	after("a clear")
	m.Tool("tpm2_changeauth", "-c", "owner", "password")
	after("an owner password")
	m.Tool("sh", "-c", `tpm2_nvdefine -P password -p right -s 1 -a 'authread|authwrite' 1
for try in 1 2 3 4 5; do tpm2_nvread -P wrong -s 1 1; done
tpm2_getcap properties-variable | grep 'inLockout: *1'`)
	after("a lockout")

	m.Tool("tpm2_changeauth", "-c", "endorsement", "password")
	wantRefusal(t, d, boxes[0], warden.CodeUnsupported, "endorsement password")
	m.Tool("tpm2_changeauth", "-c", "endorsement", "-p", "password") // as the hint says
	after("the removal of the endorsement password")
	m.Tool("tpm2_hierarchycontrol", "-C", "platform", "ehEnable", "clear")
	wantRefusal(t, d, boxes[0], warden.CodeUnsupported, "hierarchy is disabled")
}

func TestAFailureNamesItsCause(t *testing.T) {
	t.Parallel()
	dir, box := t.TempDir(), []byte(boxPrefix+"p256-0-0")
	file, socket := filepath.Join(dir, "file"), filepath.Join(dir, "s")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	wantRefusal(t, New(t.Context(), filepath.Join(dir, "missing")), box, warden.CodeUnavailable, "does not exist")
	wantRefusal(t, New(t.Context(), file), box, warden.CodeUnsupported, "neither")
	wantRefusal(t, New(t.Context(), os.DevNull), box, warden.CodeUnsupported, "neither")

	silent := must[net.Listener](t)(net.Listen("unix", socket))
	defer silent.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	wantRefusal(t, New(ctx, socket), box, warden.CodeTimeout, "does not answer")

	if got, err := New(t.Context(), file).Unbox([]byte(secret)); string(got) != secret || err != nil {
		t.Errorf("Unbox(a text without boxes) = %q, %v, want that text", got, err)
	}
}

// The test fails after a change of the format, the anchor or a template, which would lock all
// sealed nodes. testdata has a box, and the state of the emulator that it was made for.
func TestAStoredBoxStillOpens(t *testing.T) {
	t.Parallel()
	m := swtpm.New(t)
	m.Kill()
	if err := os.WriteFile(m.StateFile(), must[[]byte](t)(os.ReadFile("testdata/swtpm.state")), 0o600); err != nil {
		t.Fatal(err)
	}
	m.Start()
	wantOpens(t, New(t.Context(), m.Socket), "the stored box", must[[]byte](t)(os.ReadFile("testdata/v1.box")))
}

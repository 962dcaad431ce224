package keyio_test

import (
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"warden"
	"warden/internal/keys/keyio"
	"warden/internal/sensitive"
	"warden/test/ptytest"
	"warden/test/testcluster"
)

func newKey(t *testing.T, args ...string) (*keyio.NewKey, error) {
	var flags keyio.Flags
	set := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.Add(set)
	if err := set.Parse(args); err != nil {
		t.Fatal(err)
	}
	return flags.New(keyio.Unlock)
}

// written returns the text of a new key, and what Write prints.
func written(t *testing.T, quiet bool, args ...string) (key, output string) {
	t.Helper()
	var out bytes.Buffer
	k, err := newKey(t, args...)
	if err == nil {
		err = k.Write(&out, quiet)
	}
	if err != nil {
		t.Fatal(err)
	}
	return reveal(k.Text), out.String()
}

func reveal(b sensitive.Bytes) (text string) {
	b.Use(func(b []byte) error { text = string(b); return nil })
	return text
}

func shell(t *testing.T, stdin, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

// holders changes to a new directory with the key pairs of four people.
func holders(t *testing.T) {
	testcluster.Need(t, "ssh-keygen", "age")
	t.Chdir(t.TempDir())
	shell(t, "", `ssh-keygen -N '' -t ed25519 -f alice; ssh-keygen -N '' -t rsa -b 2048 -f bob; ssh-keygen -N '' -t ecdsa -f dave
		age-keygen -o carol; age-keygen -y carol | sed 's/$/\r/' | iconv -t UTF-16 >carol.pub`)
}

func TestHoldersOpenTheirSharesWithAge(t *testing.T) {
	holders(t)
	key, out := written(t, false, "--threshold=3", "--share-to=alice.pub", "--share-to", shell(t, "", "cat bob.pub"), "--share-to=carol.pub")
	blocks := regexp.MustCompile(`(?ms)^-----BEGIN.*?END AGE ENCRYPTED FILE-----\n`).FindAllString(out, -1)
	if len(blocks) != 3 || strings.Contains(out, "WDNSHR-") || strings.Contains(out, key) {
		t.Fatalf("Write = %s, want three encrypted shares and nothing in clear", out)
	}
	opened := shell(t, blocks[0], "age -d -i alice") + shell(t, blocks[1], "age -d -i bob") + shell(t, blocks[2], "age -d -i carol")
	shell(t, blocks[0], "! age -d -i bob -i carol")
	if got, err := (keyio.Input{Stdin: strings.NewReader(opened)}).Key(t.Context(), keyio.Unlock, ""); reveal(got) != key {
		t.Errorf("Key(the opened shares) = %v, want the key", err)
	}
}

func TestBadFlagsAreRefused(t *testing.T) {
	holders(t)
	private := strings.TrimSpace(shell(t, "", "tail -1 carol"))
	const second = "--threshold=2 --share-to=alice.pub --share-to="
	for args, want := range map[string]string{
		"--shares=3":                              "needs both",
		"--threshold=2":                           "needs both",
		"--shares=0 --threshold=0":                "2 to 10 shares",
		"--shares=11 --threshold=2":               "2 to 10 shares",
		"--shares=3 --threshold=1":                "at least 2",
		"--shares=3 --threshold=4":                "at most the number",
		second + "bob.pub --shares=3":             "need 3 holders",
		second + "bob.pub --share-dir=bob":        "not a directory",
		second + "./alice.pub":                    "same key for shares 1 and 2",
		second + "dave.pub":                       "ecdsa",
		second + "bob":                            "private key",
		second + private:                          "private key",
		second + "missing":                        "no such file",
		second + os.DevNull:                       "no public key",
		second + "age1" + strings.Repeat("q", 58): "mistyped",
	} {
		if _, err := newKey(t, strings.Fields(args)...); warden.CodeOf(err) != warden.CodeUsage || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), private) {
			t.Errorf("New(%s) = %v, want usage and %q", args, err, want)
		}
	}
}

func TestSharesInFiles(t *testing.T) {
	key, out := written(t, true, "--shares=10", "--threshold=2", "--share-dir", t.TempDir())
	files := strings.Fields(out)
	if info, err := os.Stat(files[9]); err != nil || info.Mode() != 0o600 {
		t.Errorf("Stat(share 10) = %v, %v, want mode 0600", info, err)
	}
	if got, err := (keyio.Input{Files: files[8:]}).Key(t.Context(), keyio.Unlock, ""); reveal(got) != key {
		t.Errorf("Key(two files) = %v, want the key", err)
	}
	if _, err := (keyio.Input{Files: []string{key}}).Key(t.Context(), keyio.Unlock, ""); err == nil || strings.Contains(err.Error(), key) {
		t.Errorf("Key(a key as the file's name) = %v, want an error without the key", err)
	}
}

func TestKeyFromAPipe(t *testing.T) {
	key, out := written(t, true, "--shares=3", "--threshold=2")
	s := strings.SplitAfter(out, "\n")
	for input, want := range map[string]string{
		"> " + key[:9] + "\n> " + key[9:]: key,
		s[0][:60] + s[1] + s[2]:           key,
		s[1] + s[1]:                       "only 1 of 2 shares (number 2)",
		s[1] + s[2][:60]:                  "reading share 3",
		" \n":                             "is empty",
		"age-encryption.org/v1\n":         "still encrypted",
		strings.Repeat(" ", 64<<10+1):     "more than 65536 bytes",
	} {
		text, err := keyio.Input{Stdin: strings.NewReader(input), Stderr: io.Discard}.Key(t.Context(), keyio.Unlock, "")
		if reveal(text) != want && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("Key(%.200q) = %q, %v, want %q", input, reveal(text), err, want)
		}
	}
}

// After a rotation, people keep the old key or share beside the new key.
func TestTheNeededKeyAmongOthers(t *testing.T) {
	needed, err := newKey(t)
	if err != nil {
		t.Fatal(err)
	}
	key := reveal(needed.Text)
	old, share := written(t, true, "--shares=2", "--threshold=2")
	older, _ := written(t, true)
	for input, want := range map[string]string{
		old + "\n" + key:      key,
		key + "\n" + share:    key,
		share + key:           key,
		old + "\n" + older:    "but the key with ID " + needed.ID + " is needed",
		old + "\n" + key[:60]: "60 characters",
	} {
		text, err := keyio.Input{Stdin: strings.NewReader(input), Stderr: io.Discard}.Key(t.Context(), keyio.Unlock, needed.ID)
		if reveal(text) != want && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("Key(%q) = %q, %v, want %q", input, reveal(text), err, want)
		}
	}
}

// The caller parses input without a share, unless Key must choose among several unlock keys.
func TestInputWithoutAShareIsReturnedUnchecked(t *testing.T) {
	first, _ := written(t, true)
	second, _ := written(t, true)
	for _, c := range []struct {
		kind  keyio.Kind
		input string
	}{{keyio.Unlock, first}, {keyio.Unlock, "not a key"}, {keyio.Backup, first + "\n" + second}} {
		text, err := keyio.Input{Stdin: strings.NewReader(c.input), Stderr: io.Discard}.Key(t.Context(), c.kind, "another ID")
		if reveal(text) != c.input {
			t.Errorf("Key(%s, %q) = %q, %v, want the input", c.kind.Purpose, c.input, reveal(text), err)
		}
	}
}

// typist is a standard error that types the next answer after each question.
type typist struct {
	bytes.Buffer
	keyboard io.Writer
	answers  []string
}

func (w *typist) Write(p []byte) (int, error) {
	if bytes.HasSuffix(p, []byte(": ")) && len(w.answers) > 0 {
		io.WriteString(w.keyboard, w.answers[0])
		w.answers = w.answers[1:]
	}
	return w.Buffer.Write(p)
}

func TestSharesAtATerminal(t *testing.T) {
	key, out := written(t, true, "--shares=3", "--threshold=3")
	s := strings.Fields(out)
	quoted := func(text string) string { return "> " + text[:72] + "\r> " + text[72:] + "\r" }
	user, program := ptytest.Open(t)
	screen := &typist{keyboard: user, answers: []string{quoted(s[0]), s[0] + "\r", "\r", "\x1b[200~" + quoted(s[2]) + "\x1b[201~\r", s[1] + "\r\n"}}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	got, err := keyio.Input{Stdin: program, Stderr: screen}.Key(ctx, keyio.Unlock, "")
	if want := `(?s)1 of 3.*share 1 was given already.*is empty.*2 of 3 shares \(numbers 1, 3\)`; reveal(got) != key || !regexp.MustCompile(want).Match(screen.Bytes()) {
		t.Errorf("Key = %v with the screen %q, want the key and %s", err, screen, want)
	}
}

// Key asks again only if it has accepted the first answer, and the terminal still works.
func TestWhenTheQuestionsEnd(t *testing.T) {
	_, out := written(t, true, "--shares=2", "--threshold=2")
	s := strings.Fields(out)
	for name, c := range map[string]struct {
		answers []string
		want    warden.Code
	}{
		"an empty first answer": {[]string{"\r"}, warden.CodeUsage},
		"Ctrl-D after a share":  {[]string{s[0] + "\r", "\x04"}, warden.CodeUnavailable},
	} {
		user, program := ptytest.Open(t)
		screen := &typist{keyboard: user, answers: append(c.answers, s[0]+"\r", s[1]+"\r")}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := (keyio.Input{Stdin: program, Stderr: screen}).Key(ctx, keyio.Unlock, ""); warden.CodeOf(err) != c.want {
			t.Errorf("Key(%s) = %v, want [%s]", name, err, c.want)
		}
	}
}

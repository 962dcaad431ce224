package ui

import (
	"strings"
	"testing"
	"time"

	"warden"
	"warden/cmd/wardenctl/internal/clitest"
)

// The same token or key in any of the forms that files and clipboards give it.
func TestPlainText(t *testing.T) {
	const want = "WDNKEY-1-abc-def"
	wide := func(s string, low, high int) string {
		b := make([]byte, 2*len(s))
		for i := range s {
			b[2*i+low], b[2*i+high] = s[i], 0
		}
		return string(b)
	}
	for name, raw := range map[string]string{
		"as it is":                 want,
		"a line":                   want + "\n",
		"a line of Windows":        want + "\r\n",
		"with a mark":              "\ufeff" + want + "\r\n",
		"UTF-16":                   "\xff\xfe" + wide(want+"\r\n", 0, 1),
		"UTF-16, the other order":  "\xfe\xff" + wide(want+"\r\n", 1, 0),
		"UTF-16 without a mark":    wide(want, 0, 1),
		"UTF-16 BE without a mark": wide(want, 1, 0),
		"copied from a web page":   "\u00a0" + want + "\u200b ",
		"with lines around it":     "\n\n\t" + want + "\n\n",
	} {
		if got := string(PlainText([]byte(raw))); got != want {
			t.Errorf("%s: plainText(%q) = %q, want %q", name, raw, got, want)
		}
	}
	for raw, want := range map[string]string{"": "", " \r\n": "", "\xff\xfe": "", "\x00": "", "\xff\xfe=\xd8": "\ufffd",
		"\xff\xfe=\xd8\x00\xdea": "😀", "é": "é"} {
		if got := string(PlainText([]byte(raw))); got != want {
			t.Errorf("plainText(%q) = %q, want %q", raw, got, want)
		}
	}
}

func TestClean(t *testing.T) {
	for text, want := range map[string]string{
		"plain": "plain", "héllo → 世界": "héllo → 世界", "a\x1b[31mb": `a\x1b[31mb`, "a\nb\tc\r": `a\nb\tc\x0d`, "\u202egnp": `\u202egnp`,
		"\x9b1m": `\x9b1m`,
		"\u009b": `\x9b`, "bad\xff": `bad\xff`, "": "",
	} {
		if got := Clean(text); got != want {
			t.Errorf("clean(%q) = %q, want %q", text, got, want)
		}
		if again := Clean(Clean(text)); again != Clean(text) {
			t.Errorf("clean(clean(%q)) = %q, want no change", text, again)
		}
	}
}

func TestSpan(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0: "less than a second", time.Second: "1 second", 59 * time.Second: "59 seconds", time.Minute: "about a minute",
		2 * time.Minute: "2 minutes",
		time.Hour:       "about an hour", 26 * time.Hour: "26 hours", 3 * 24 * time.Hour: "3 days", 21 * 24 * time.Hour: "3 weeks",
		90 * 24 * time.Hour:      "3 months",
		3 * 366 * 24 * time.Hour: "3 years",
	} {
		if got := Span(d); got != want {
			t.Errorf("span(%s) = %q, want %q", d, got, want)
		}
	}
	if got := Ago(clitest.Now.Add(time.Hour).UnixNano(), clitest.Now); got != "less than a second ago" {
		t.Errorf("ago(in the future) = %q, want now", got)
	}
}

func TestHeaderOf(t *testing.T) {
	for field, want := range map[string]string{"ID": "ID", "Hostname": "HOSTNAME", "ManagerStatus": "MANAGER STATUS", "CreatedAt": "CREATED",
		"NodeID": "NODE ID", "BoundTo": "BOUND TO"} {
		if got := headerOf(field); got != want {
			t.Errorf("headerOf(%q) = %q, want %q", field, got, want)
		}
	}
}

func TestReadLimited(t *testing.T) {
	for size, want := range map[int]warden.Code{0: "", 9: "", 10: "", 11: warden.CodeTooLarge} {
		data, err := ReadLimited("reading", strings.NewReader(strings.Repeat("x", size)), 10)
		if warden.CodeOf(err) != want || err == nil && len(data) != size {
			t.Errorf("readLimited(%d bytes, 10) = %d bytes, %v, want %q", size, len(data), err, want)
		}
	}
}

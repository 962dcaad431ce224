package pasted

import (
	"strings"
	"testing"
)

// Edited names the quotes, dashes and invisible characters that a word processor has put into a
// value or command. It does not flag their ordinary use in prose.
func TestEdited(t *testing.T) {
	for _, c := range []struct {
		text string
		code bool
		want string
	}{
		{"“8080”", false, "curly"}, {"„debug“", false, "curly"}, {"‘on’", false, "curly"}, {"{“a”: 1}", false, "curly"},
		{"-Dname=“x”", false, "curly"}, {"sh -c “echo grüß”", true, "curly"}, {"tar –xf a", true, "dash"}, {"tar -f – a", true, "dash"},
		{"–Xmx1g", false, "dash"}, {"a -–verbose", false, "dash"}, {"db\u2011host", false, "dash"}, {"a\u00a0b", false, "space"},
		{"echo\u00a0grüß", true, "space"}, {"grüße 1\u00a0", false, "space"}, {"pass\u200bword", false, "zero-width"},
		{"\ufeffa", false, "byte order"}, {"pass\u00adword", false, "soft hyphen"}, {"\u202a555", false, "direction"},

		{"l’application", false, ""}, {"Bonjour\u00a0!", false, ""}, {"«\u00a0oui\u00a0»", false, ""}, {"10\u202f000\u00a0km", false, ""},
		{"Haus – Hof, 9–17 Uhr", false, ""}, {"Er sagt „Hallo“ und geht", false, ""}, {"„Grüße“", false, ""}, {"“你好”，世界\u3000再见", false, ""},
		{"می\u200cخواهم", false, ""}, {"שלום \u200e(1)", false, ""}, {"สวัสดี\u200bครับ", false, ""}, {"v\u00a0Praze žije", false, ""},
		{"👩\u200d💻 ❤️\u200d🔥", false, ""}, {"Москва — столица", false, ""}, {`echo "Haus – „Hof“"`, true, ""}, {"echo l’été", true, ""},
	} {
		if got := Edited(c.text, c.code); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("Edited(%+q, %t) = %q, want %q in it", c.text, c.code, got, c.want)
		}
	}
}

func TestValueWarnings(t *testing.T) {
	for value, want := range map[string]string{
		"\xef\xbb\xbfa": "UTF-8 byte order mark", "\xff\xfea\x00": "UTF-16", "sesame\r\n": "CRLF", "#!/bin/sh\r\ntrue\r\n": "CRLF",
		"sesame\u200b\n": "zero-width", "“sesame”": "curly", "sesame\n": "", "a=1\r\nb=2\r\n": "", "\x80\r\n": "", "": "",
	} {
		if got := strings.Join(ValueWarnings([]byte(value)), "\n"); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("ValueWarnings(%q) = %q, want %q in it", value, got, want)
		}
	}
}

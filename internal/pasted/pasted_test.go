package pasted_test

import (
	"bytes"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"warden/internal/pasted"
)

var keys = []string{
	"WDNSHR-1-unlock-1t7r8egwzo-3-1-4ascu7jp99zy988mcgchhmc05vud45gbwc0p242crwmqqej5dw-09tjzs4",
	"WDNKEY-1-2ybkxrb0w4kfefrg1v3sd4zxcqunvd5s5bgowe3ayamhqr77ye-1gvkoiu",
	"AGE-SECRET-KEY-1" + strings.Repeat("Q7", 29),
	"AGE-SECRET-KEY-PQ-1" + strings.Repeat("Q7", 29),
}

func finds(t *testing.T, input string, want ...string) {
	t.Helper()
	if got := pasted.Keys([]byte(input)); string(bytes.Join(got, []byte(" "))) != strings.Join(want, " ") {
		t.Errorf("Keys(%q) = %q, want %q", input, got, want)
	}
}

func TestKeysAsPeoplePasteThem(t *testing.T) {
	for _, key := range keys {
		for _, around := range []string{"%", "\ufeff%\r\n", `"%"`, "“%”", "`%`", "<%>", "**%**", "KEY=%", "Share 1: %.", "Hi Zoë,\n\nuse %\n-- \nBob", "%\n> %"} {
			finds(t, strings.ReplaceAll(around, "%", key), key)
		}
		for i := range key {
			for _, gap := range []string{" ", "\r\n", "\n> > ", "\n| ", "=\r\n", " \\\n\t", "\u00a0", "\u200b", "\u00ad"} {
				finds(t, key[:i]+gap+key[i:]+"\nRegards", key)
			}
		}
		finds(t, strings.ToLower(key), key)
		finds(t, strings.ToUpper(key), key)
		finds(t, strings.ReplaceAll(key, "-", "–"), key)
		for _, order := range []unicode.Endianness{unicode.LittleEndian, unicode.BigEndian} {
			for _, mark := range []unicode.BOMPolicy{unicode.UseBOM, unicode.IgnoreBOM} {
				wide, _ := unicode.UTF16(order, mark).NewEncoder().String(key + "\r\n")
				finds(t, wide, key)
			}
		}
	}
}

func TestSeveralKeysAndTyposStayApart(t *testing.T) {
	finds(t, strings.Join(keys, "\n"), keys...)
	finds(t, strings.Join(keys, ""), keys...)
	finds(t, keys[0][:50]+"\n"+keys[1]+"x", keys[0][:50], keys[1]+"x")
	finds(t, "no key here")
}

package invisible

import "testing"

func TestExplain(t *testing.T) {
	for message, want := range map[string]string{
		`no service "we\u200bb"`:      `no service "we\u200bb" (\u200b is a zero-width space)`,
		"no zone a\u00a0b\u00a0\xff":  `no zone a\u00a0b\u00a0` + "\xff" + ` (\u00a0 is a no-break space)`,
		`"\ufeffa\r" is not valid`:    `"\ufeffa\r" is not valid (\ufeff is a byte order mark, \r is a carriage return)`,
		"open a\r: no such file":      `open a\r: no such file (\r is a carriage return)`,
		"\"a\u3164\"":                 `"a\u3164" (\u3164 is an invisible character)`,
		`open C:\repo or "C:\\temp"`:  `open C:\repo or "C:\\temp"`,
		"grüße\n\ton the second line": "grüße\n\ton the second line",
	} {
		if got := Explain(message); got != want || Explain(got) != want {
			t.Errorf("Explain(%q) = %q, and then %q, want %q", message, got, Explain(got), want)
		}
	}
}

func TestTrim(t *testing.T) {
	for word, want := range map[string]string{"\ufeffweb\u00a0\r": "web", "we\u200bb": "we\u200bb", "\r": "\r", " a ": " a "} {
		if got := Trim(word); got != want {
			t.Errorf("Trim(%q) = %q, want %q", word, got, want)
		}
	}
	for line, want := range map[string]string{"\ufeff A\u200b=\u200bx\u00a0": "A=\u200bx\u00a0", "A =1": "A =1", "A: x\u200b=": "A: x\u200b="} {
		if got := TrimKey(line); got != want {
			t.Errorf("TrimKey(%q) = %q, want %q", line, got, want)
		}
	}
}

package safejson

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

func TestEveryCharacterKeepsItsMeaningAndNoneControls(t *testing.T) {
	var all strings.Builder
	for r := range unicode.MaxRune + 1 {
		if utf8.ValidRune(r) {
			all.WriteRune(r)
			all.WriteByte('\\')
		}
	}
	encoded, _ := json.Marshal(all.String())
	escaped := Escape(encoded)
	for _, r := range string(escaped) {
		if unicode.IsControl(r) || unicode.Is(unicode.Cf, r) {
			t.Fatalf("Escape leaves %U", r)
		}
	}
	var back string
	if err := json.Unmarshal(escaped, &back); err != nil || back != all.String() {
		t.Errorf("the escaped text decodes to another string; the error is %v", err)
	}
}

func TestVisibleTextStays(t *testing.T) {
	const text = "{\n\t\"a\": \"Grüße, 世界\"\n}"
	if got := Escape([]byte(text)); string(got) != text {
		t.Errorf("Escape(%q) = %q, want no change", text, got)
	}
}

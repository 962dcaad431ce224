package main

import (
	"strings"
	"testing"
)

func TestRewrap(t *testing.T) {
	// In the cases, § stands for 89 columns of words.
	expand := strings.NewReplacer("§", strings.TrimSpace(strings.Repeat("word ", 18))).Replace
	for _, c := range []struct {
		name, file, src, want string
		left                  int // lines that stay too wide
	}{
		{"100 columns fit", "a.proto", "// § 1234567\n", "// § 1234567\n", 0},
		{"101 columns do not", "a.proto", "// § 12345678\n", "// §\n// 12345678\n", 0},
		{"a tab has four columns", "a.proto", "\t// § 1234\n", "\t// §\n\t// 1234\n", 0},
		{"a paragraph is refilled", "a.proto", "// § overflow\n// next\n//\n// other\n", "// §\n// overflow next\n//\n// other\n", 0},
		{"list items stay apart", "a.proto", "//   - § overflow\n//   - b\n", "//   - §\n//     overflow\n//   - b\n", 0},
		{"an example is only reported", "a.proto", "//\t§ overflow\n", "//\t§ overflow\n", 1},
		{"a directive stays", "a.proto", "//go:generate § overflow\n", "//go:generate § overflow\n", 0},
		{"a string is no comment", "a.go", "package a\n\nvar s = `\n// § overflow\n`\n", "package a\n\nvar s = `\n// § overflow\n`\n", 0},
		{"a trailing comment moves up", "a.go", "package a\n\nvar number = 1 // §\n", "package a\n\n// §\nvar number = 1\n", 0},
		{"a comment on a case moves into the case", "a.go", "package a\n\nfunc f() {\n\tswitch {\n\tcase true: // §\n\t\tf()\n\t}\n}\n",
			"package a\n\nfunc f() {\n\tswitch {\n\tcase true:\n\t\t// §\n\t\tf()\n\t}\n}\n", 0},
		{"a comment does not move into a string", "a.go", "package a\n\nvar s = `\nsome more text` // §\n", "package a\n\nvar s = `\nsome more text`\n\n// §\n", 0},
		{"shell", "a.sh", "#!/bin/sh\n# § overflowing\necho '# §' overflow\n", "#!/bin/sh\n# §\n# overflowing\necho '# §' overflow\n", 0},
		{"the files of a script stay", "a.txtar", "exec a\n-- f --\n# § overflowing\n", "exec a\n-- f --\n# § overflowing\n", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			lang, src, want := languageOf(c.file), expand(c.src), expand(c.want)
			if found := len(tooWide(lang, src)) > 0; found != (src != want || c.left > 0) {
				t.Errorf("tooWide(%q) finds a comment: %v", src, found)
			}
			got, err := rewrap(lang, src)
			if left := len(tooWide(lang, got)); err != nil || got != want || left != c.left {
				t.Errorf("rewrap(%q) = %q, %v, with %d wide lines, want %q with %d", src, got, err, left, want, c.left)
			}
		})
	}
}

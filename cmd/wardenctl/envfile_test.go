package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warden/cmd/wardenctl/internal/clitest"
	"warden/cmd/wardenctl/internal/ui"
)

func TestEnvFileMessagesQuoteNoLine(t *testing.T) {
	t.Setenv("FROM_HERE", "here")
	full := "CANARY" + strings.Repeat("x", 58)
	for name, c := range map[string]struct {
		text  string
		exit  int
		lines []string // what the messages must say
		env   []string
	}{
		"a PEM key": {"\ufeff\n\n# note\nA=1\nKEY=-----BEGIN PRIVATE KEY-----\n" + full + "\nCANARYx=\n-----END PRIVATE KEY-----\nB=\n", ui.ExitDone,
			[]string{"line 6: ignored", "line 7: ignored", "line 8: ignored"}, []string{"A=1", "KEY=-----BEGIN PRIVATE KEY-----", "B="}},
		"wrapped base64": {"A=1\r\n" + full + "\r\nCANARY==\r\nFROM_HERE\r\n", ui.ExitDone,
			[]string{"line 2: ignored", "line 3: ignored"}, []string{"A=1", "FROM_HERE=here"}},
		"no continuation": {"A=-----BEGIN X-----\nB=" + full[6:] + "xxxxxx\nABC=\nD=-----END X-----\n", ui.ExitDone, nil,
			[]string{"A=-----BEGIN X-----", "B=" + full[6:] + "xxxxxx", "ABC=", "D=-----END X-----"}},
		"an unset variable":  {"CANARY\n", ui.ExitDone, []string{"line 1: ignored"}, nil},
		"no name":            {"A=1\n=CANARY\n", ui.ExitUsage, []string{"line 2: want KEY=VALUE"}, nil},
		"a name with spaces": {"\n\"key\": \"CANARY==\",\n", ui.ExitFailed, []string{"line 2: the name"}, nil},
		"another encoding":   {"CANARY\xe4=1\n", ui.ExitFailed, []string{"line 1: the variable is not UTF-8"}, nil},
		"a zero byte":        {"CANARY=a\x00b\n", ui.ExitFailed, []string{"line 1: the variable has a zero byte"}, nil},
	} {
		path := filepath.Join(t.TempDir(), "env")
		if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		f := newFakeManager(clitest.Now)
		exit, out, errs := served(t, f)(nil, "service", "create", "--name", "x", "--env-file", path, "host", "true")
		if exit != c.exit || strings.Contains(out+errs, "CANARY") || strings.Count(errs, ", line ") != len(c.lines) ||
			slices.ContainsFunc(c.lines, func(want string) bool { return !strings.Contains(errs, want) }) {
			t.Errorf("%s: service create --env-file = %d %q, want %d and %q without the text of a line", name, exit, errs, c.exit, c.lines)
		}
		if exit != ui.ExitDone {
			continue
		}
		if got := f.service("x").GetSpec().GetTask().GetEnv(); !slices.Equal(got, c.env) {
			t.Errorf("%s: service create --env-file stored %q, want %q", name, got, c.env)
		}
	}
}

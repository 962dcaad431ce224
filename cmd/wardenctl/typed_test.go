package main

import (
	"os"
	"strings"
	"testing"

	"warden/cmd/wardenctl/internal/clitest"
)

func TestNamesLoseAnEditorsCharacters(t *testing.T) {
	ctl, path := served(t, newFakeManager(clitest.Now)), t.TempDir()+"/env"
	if err := os.WriteFile(path, []byte("A=1\r\n\ufeffB\u00a0=2\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, _, created := ctl(nil, "service", "create", "--name", "\ufeffpasted", "--env-file", path, "host", "true")
	if _, out, errs := ctl(nil, "service", "inspect", "pasted\r"); !strings.Contains(out, `"B=2"`) {
		t.Errorf("service inspect prints %s%s after %q, want B=2", out, errs, created)
	}
	t.Setenv("WARDEN_CONFIG", t.TempDir())
	if _, _, errs := ctl(nil, "context", "use", "a\u200bb"); !strings.Contains(errs, "a zero-width space") {
		t.Errorf("context use prints %q, want the name of the character", errs)
	}
}

// The flags are read before --help ends the command, so these lines need no daemon.
func TestTypedValues(t *testing.T) {
	for line, want := range map[string]string{
		"service create --limit-memory 64Gi --limit-cpu 500m --every 1w --timeout 1d\r --replicas 2\r --tty=yes --mode global\u200b": "",

		"zone update --quota tasks=1.000":                               "warning: --quota tasks=1.000 is read as 1, because",
		"zone update --quota cpus=500m,memory=4096":                     "warning: --quota memory=4096 is read as 4096 bytes",
		"service create --limit-memory 512":                             "is read as 512 bytes",
		"service create --limit-memory 0.5":                             "at least one byte",
		"service create --replicas 010":                                 "is read as 8",
		"service create --log-opt max-size=10":                          "is read as 10 bytes",
		"service update --mount-add type=tmpfs,dst=/a,tmpfs-size=64":    "tmpfs-size=64 is read as 64 bytes",
		"service create --ulimit nofile=1k:-1 --generic-resource a=2.0": "",
		"service create --ulimit nofile=1.000":                          "want NAME=SOFT",
		"network create --opt com.docker.network.driver.mtu=9k":         "",
		"service logs --since 30":                                       "seconds since 1970",
		"service create --mode glo\u00adbal":                            `\u00ad is a soft hyphen`,
		"status --timeout 5":                                            "flag: want a duration",
		"status --help=x":                                               "flag: must be true or false",
		`service create --makes a"b`:                                    "flag: want a list",
	} {
		var out, errs strings.Builder
		run(t.Context(), strings.Split(line+" --help", " "), nil, &out, &errs)
		if got := errs.String(); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("wardenctl %q prints %q, want %q", line, got, want)
		}
	}
}

func TestAnEmptyVariableSelectsNoClusterSilently(t *testing.T) {
	config := t.TempDir()
	if err := os.WriteFile(config+"/current", []byte("prod\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("WARDEN_CONFIG", config)
	for empty, warns := range map[string]bool{"WARDEN_HOST": true, "WARDEN_CONTEXT": true, "WARDEN_HOST WARDEN_CONTEXT": false, "": false} {
		for _, name := range []string{"WARDEN_HOST", "WARDEN_CONTEXT"} {
			if t.Setenv(name, ""); !strings.Contains(empty, name) {
				os.Unsetenv(name)
			}
		}
		var out, errs strings.Builder
		run(t.Context(), []string{"context", "show"}, nil, &out, &errs)
		want := ""
		if warns {
			want = "wardenctl: warning: " + empty + " is empty, so the command uses the current context, prod\n"
		}
		if errs.String() != want {
			t.Errorf("with %q empty, context show says %q, want %q", empty, &errs, want)
		}
	}
}

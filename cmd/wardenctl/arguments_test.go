package main

import (
	"slices"
	"strings"
	"testing"

	"warden/api"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/cmd/wardenctl/internal/ui"
)

func TestEnvironmentIsTakenAsDockerDoes(t *testing.T) {
	t.Setenv("FROM_HERE", "a=b c")
	t.Setenv("EMPTY_HERE", "")
	f := newFakeManager(clitest.Now)
	ctl := served(t, f)
	exit, _, errs := ctl(nil, "service", "create", "--name", "es", "-e", "discovery.type=single-node", "-e", "FROM_HERE", "-e", "EMPTY_HERE", "-e", "NOT_HERE", "-e", "A=", "host", "true")
	if exit != ui.ExitDone || !strings.Contains(errs, "--env NOT_HERE: ignored") {
		t.Errorf("service create -e … = %d %q, want %d and a warning of NOT_HERE", exit, errs, ui.ExitDone)
	}
	env := func() []string { return f.service("es").GetSpec().GetTask().GetEnv() }
	want := []string{"discovery.type=single-node", "FROM_HERE=a=b c", "EMPTY_HERE=", "A="}
	if got := env(); !slices.Equal(got, want) {
		t.Errorf("service create -e … stored %q, want %q", got, want)
	}
	t.Setenv("FROM_HERE", "new")
	if exit, _, errs := ctl(nil, "service", "update", "--env-add", "FROM_HERE", "--env-add", "NOT_HERE", "es"); exit != ui.ExitDone {
		t.Errorf("service update --env-add FROM_HERE = %d %q, want %d", exit, errs, ui.ExitDone)
	}
	want[1] = "FROM_HERE=new"
	if got := env(); !slices.Equal(got, want) {
		t.Errorf("service update --env-add FROM_HERE stored %q, want %q", got, want)
	}
	for _, bad := range []string{"", "=x"} {
		if exit, _, errs := ctl(nil, "service", "create", "--name", "x", "-e", bad, "host"); exit != ui.ExitUsage || !strings.Contains(errs, "KEY=VALUE") {
			t.Errorf("service create -e %q = %d %q, want %d", bad, exit, errs, ui.ExitUsage)
		}
	}
}

// The error names the text that is not UTF-8, but shows no value or key in it.
func TestTextThatIsNotUTF8IsNamed(t *testing.T) {
	t.Setenv("LATIN", "CANARY-caf\xe9")
	ctl := served(t, newFakeManager(clitest.Now))
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"secret", "rm", "caf\xe9"}, `the argument "caf\xe9" is not UTF-8`},
		{[]string{"service", "create", "--name", "x", "host", "echo", "caf\xe9"}, `the argument "caf\xe9" is not UTF-8`},
		{[]string{"service", "create", "--name", "x", "-e", "LATIN", "host"}, `the value of "LATIN" is not UTF-8`},
		{[]string{"service", "create", "--name", "x", "-l", "team=CANARY\xe9", "host"}, `\xe9" is not UTF-8`},
		{[]string{"service", "create", "--name", "x", "-l", "caf\xe9=a", "host"}, `the argument "caf\xe9" is not UTF-8`},
		{[]string{"secret", "ls", "--filter", "name=caf\xe9"}, `the argument "caf\xe9" is not UTF-8`},
		{[]string{"node", "inspect", "WDNTKN-1-CANARY\xe9-CANARY"}, `the argument "WDNTKN-REDACTED" is not UTF-8`},
		{[]string{"swarm", "join", "--token", "WDNTKN\xe9-1-CANARY", "192.0.2.1"}, `the join token has characters that cannot be in a token`},
	} {
		exit, _, errs := ctl(strings.NewReader(""), c.args...)
		if exit != ui.ExitFailed || !strings.Contains(errs, c.want) || !strings.Contains(errs, "hint: ") ||
			strings.Contains(errs, "CANARY") && c.args[len(c.args)-2] != "team=CANARY\xe9" {
			t.Errorf("wardenctl %q = %d %q, want %d %q and a hint", c.args, exit, errs, ui.ExitFailed, c.want)
		}
	}
}

func TestValuesStayAsTheyAre(t *testing.T) {
	f := newFakeManager(clitest.Now)
	ctl := served(t, f)
	if exit, _, errs := ctl(strings.NewReader("x"), "secret", "create", "key", "-"); exit != ui.ExitDone {
		t.Fatal(errs)
	}
	for value, marked := range map[string]bool{"\xff\xfea\x00\r\x00\n\x00": true, "\ufeffa\r\n": true, "a\r\n": false} {
		exit, _, errs := ctl(strings.NewReader(value), "secret", "rotate", "key", "-")
		if exit != ui.ExitDone || strings.Contains(errs, "byte order mark") != marked {
			t.Errorf("secret rotate, given %q = %d %q, want %d, warned %v", value, exit, errs, ui.ExitDone, marked)
		}
		if got := f.rotates[len(f.rotates)-1]; got != "key "+value {
			t.Errorf("secret rotate, given %q, sent %q", value, got)
		}
	}
}

func (f *fake) service(name string) *api.Service {
	for _, o := range f.objects {
		if s := o.GetService(); s.GetSpec().GetName() == name {
			return s
		}
	}
	return nil
}

package conformance

import (
	"bytes"
	"fmt"
	"testing"

	"warden"
	"warden/executor"
	"warden/internal/sensitive"
)

// config returns a config that everybody may read.
func config(target, value string) executor.SecretFile {
	return executor.SecretFile{Target: target, Mode: 0o444, Data: sensitive.New([]byte(value))}
}

// testConfigs checks that configs are in place before the program's first instruction, at any
// target path and byte for byte, and that the task cannot change them.
func testConfigs(t *testing.T, s suite) {
	spec := s.spec("")
	spec.Command, spec.Configs = []string{"/bin/cat", "/etc/first.conf"}, []executor.SecretFile{config("/etc/first.conf", "first\n")}
	task := s.finish(t, spec)
	if out, errs := output(t, task); out != "first\n" {
		t.Errorf("config = %q, %q", out, errs)
	}

	program := config("/usr/local/bin/greet", "#!/bin/sh\necho hello\n")
	program.Mode = 0o555
	spec = s.spec(`set -e; cat /etc/passwd /etc/new/dir/app.conf /etc/new/other.conf /srv/data.conf /run/app/app.conf /tmp/app.conf /top.conf; wc -c </srv/big; /usr/local/bin/greet; test -e /etc/group; test -e /usr/bin/env
		for f in /etc/passwd /etc/new/dir/app.conf /srv/data.conf /run/app/app.conf /tmp/app.conf /top.conf; do
			! sh -c "echo x >$f" 2>/dev/null; ! chmod 666 $f 2>/dev/null; ! rm -f $f 2>/dev/null
		done
		! touch /etc/new/more 2>/dev/null; ! touch /usr/local/bin/more 2>/dev/null; ls -A / | grep warden- || true`)
	spec.Configs = []executor.SecretFile{config("/etc/passwd", "root:x:0:0::/:/bin/sh\n"), config("/etc/new/dir/app.conf", "a\n"), config("/etc/new/other.conf", "b\n"), config("/srv/data.conf", "c\n"),
		config("/run/app/app.conf", "d\n"), config("/tmp/app.conf", "e\n"), config("/top.conf", "\xff\xfe\x00f\r\n"), program,
		{Target: "/srv/big", Mode: 0o400, Data: sensitive.New(bytes.Repeat([]byte("b"), warden.ConfigBytesMax))}}
	task = s.start(t, spec)
	exit := wait(t, task)
	out, errs := output(t, task)
	if want := fmt.Sprintf("root:x:0:0::/:/bin/sh\na\nb\nc\nd\ne\n\xff\xfe\x00f\r\n%d\nhello\n", warden.ConfigBytesMax); out != want || exit.Code != 0 {
		t.Errorf("configs = %q, %q (%+v), want %q", out, errs, exit, want)
	}

	for name, target := range map[string]string{"secret": "/run/secrets/x", "kernel": "/proc/x", "device": "/dev/null", "relative": "etc/x", "folder": "/usr/bin", "below a file": "/etc/passwd/x", "unclean": "/etc/../x"} {
		spec := s.spec("true")
		spec.Configs = []executor.SecretFile{config(target, "x")}
		if task, err := s.e.Start(t.Context(), spec); warden.CodeOf(err) != warden.CodeInvalid {
			t.Errorf("Start(config with the target %s, %s) = %v, %v, want %s", target, name, task, err, warden.CodeInvalid)
		}
	}
}

// Configs runs only the config case of Run. It is meant for engines with other settings.
func Configs(t *testing.T, e executor.Executor, h Host) { testConfigs(t, suite{Host: h, e: e}) }

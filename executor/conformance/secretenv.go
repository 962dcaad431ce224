package conformance

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden"
	"warden/executor"
	"warden/internal/sensitive"
	"warden/taskspec"
)

func variable(name, target, value string) executor.SecretFile {
	return executor.SecretFile{Target: target, Mode: 0o400, Env: name, Data: sensitive.New([]byte(value))}
}

// testSecretEnv checks that the program, the health check and commands get secrets as variables,
// and that nothing else on the host has the values.
func testSecretEnv(t *testing.T, s suite) {
	s.needsIdentities(t)
	specs := map[string]executor.Spec{"strict": s.spec(""), "first": s.under(taskspec.InitNever, "")}
	if s.OwnFiles {
		spec := s.ordinary(s.Image)
		spec.Container.User = "1234:56"
		specs["user"] = spec
	}
	for name, spec := range specs {
		t.Run(name, func(t *testing.T) {
			canary := "canary-" + warden.NewID()
			spec.Secrets = []executor.SecretFile{variable("PASSWORD", "db", canary+"\n"), variable("HOME", "/etc/app/lines", "a=b c\n\n"),
				variable("LONG", "long", strings.Repeat("x", warden.EnvBytesMax)+"\n")}
			// The script does not print the value, because the log is on the disk.
			const same = `test "$PASSWORD" = "$(cat /run/secrets/db)" && test "$HOME" = "a=b c` + "\n" + `" && test ${#LONG} = 32768`
			spec.Command, spec.Health = []string{"/bin/sh", "-c", same + " && echo same || echo other; " + Idle}, shell(same)
			spec.Health.Timeout = patience
			task, line := s.startFollowed(t, spec)
			if got := line(); got != "same" {
				t.Fatalf("the program's variables are not the secrets: it says %q", got)
			}
			health(t, task, executor.HealthHealthy)
			says(t, s.readopt(t, task), same+" && echo same", "same")
			for _, path := range s.Paths(s.e) {
				Search(t, path, canary, "while a task has a secret as a variable")
			}
			onlyProgramsHave(t, canary)
			if s.Stored != nil {
				s.Stored(t, task.ID(), canary)
			}
		})
	}
}

// onlyProgramsHave checks that the canary is in no arguments, and in no environment of Warden's own
// processes.
func onlyProgramsHave(t *testing.T, canary string) {
	all, _ := filepath.Glob("/proc/[0-9]*")
	programs := 0
	for _, dir := range all {
		// The arguments come second, because a child of init may exec between the two reads.
		env, _ := os.ReadFile(dir + "/environ")
		args, _ := os.ReadFile(dir + "/cmdline")
		has := bytes.Contains(env, []byte(canary))
		if bytes.Contains(args, []byte(canary)) || has && bytes.Contains(args, []byte("\x00internal-")) {
			t.Errorf("the process %s, %.80q, has the secret", dir, args)
		} else if has {
			programs++
		}
	}
	if programs == 0 {
		t.Error("the search has not even found the program's environment")
	}
}

func testSecretEnvRefusals(t *testing.T, s suite) {
	for what, file := range map[string]executor.SecretFile{
		"a zero byte":  variable("A", "a", "canary\x00"),
		"a long value": variable("A", "a", "canary"+strings.Repeat("x", warden.EnvBytesMax-5)),
		"a bad name":   variable("A=canary", "a", "x"),
		"a taken name": variable("TAKEN", "a", "canary"),
	} {
		spec := s.spec("true")
		spec.Secrets, spec.Env = []executor.SecretFile{file}, []string{"TAKEN=1"}
		if _, err := s.e.Start(t.Context(), spec); warden.CodeOf(err) != warden.CodeInvalid || strings.Contains(err.Error(), "canary") {
			t.Errorf("Start(a secret variable with %s) = %v, want %s without the value", what, err, warden.CodeInvalid)
		}
	}
}

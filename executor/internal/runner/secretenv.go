package runner

import (
	"io"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
)

// SecretVariable is an environment variable whose value is in a secret's file. Only the name and
// the path travel to the task. The task's first process reads the file, and keeps the value out of
// its own environment.
type SecretVariable struct{ Name, Path string }

// SecretVariables returns the variables that the secrets ask for.
func SecretVariables(secrets []executor.SecretFile) (all []SecretVariable) {
	for _, f := range secrets {
		if f.Env == "" {
			continue
		}
		if !path.IsAbs(f.Target) {
			f.Target = path.Join(warden.SecretsDir, f.Target)
		}
		all = append(all, SecretVariable{f.Env, f.Target})
	}
	return all
}

// ReadVariables returns the variables as NAME=VALUE. The caller must be in the task, with the
// rights of the program, and must call it before the program runs. Errors: CodeInvalid.
func ReadVariables(all []SecretVariable) (env []string, err error) {
	for _, v := range all {
		data, err := v.read()
		if err != nil {
			return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "reading the secret for the variable %.200q: %w", v.Name, err),
				"choose a target= that the task's user can reach")
		}
		value, err := executor.EnvValue(v.Name, data)
		if err != nil {
			return nil, err
		}
		env = append(env, v.Name+"="+string(value))
	}
	return env, nil
}

// read returns enough of the file for EnvValue to decide. It never blocks, because another task may
// have put a pipe at a path in a shared volume.
func (v SecretVariable) read() ([]byte, error) {
	f, err := os.OpenFile(v.Path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.NewSectionReader(f, 0, warden.EnvBytesMax+2))
}

package executor

import (
	"bytes"

	"warden"
)

// EnvValue returns the value of the variable name for a secret with this data. The value is data
// without one final newline. No error contains a part of data. Errors: CodeInvalid.
func EnvValue(name string, data []byte) ([]byte, error) {
	const hint = "give the secret another value, or leave out env= and let the program read the file"
	value := bytes.TrimSuffix(data, []byte("\n"))
	switch {
	case len(value) > warden.EnvBytesMax:
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the secret for the variable %.200q has more than %d bytes",
			name, warden.EnvBytesMax), hint)
	case bytes.IndexByte(value, 0) >= 0:
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the secret for the variable %.200q has a zero byte", name), hint)
	}
	return value, nil
}

// checkEnvValue refuses a secret whose value cannot be in its variable.
func (f SecretFile) checkEnvValue() error {
	if f.Env == "" || f.Data.Len() == 0 {
		return nil
	}
	return f.Data.Use(func(data []byte) error {
		_, err := EnvValue(f.Env, data)
		return err
	})
}

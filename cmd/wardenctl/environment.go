package main

import (
	"os"
	"strings"

	"warden"
)

// environment returns the variables as KEY=VALUE. A bare KEY takes its value from wardenctl's
// environment, or is dropped with a warning if it is unset. Errors: CodeUsage. No error quotes a
// value.
func (c *console) environment(flag string, given []string) ([]string, error) {
	var env []string
	for i, e := range given {
		key, _, whole := strings.Cut(e, "=")
		if key == "" {
			return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "parsing --"+flag, "want KEY=VALUE"), "KEY alone copies the value from the environment of wardenctl")
		}
		if strings.Contains(key, "\n") {
			return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "parsing --"+flag, "the name of variable %d has several lines", i+1), "write KEY=VALUE")
		}
		if !whole {
			value, set := os.LookupEnv(key)
			if !set {
				c.warn("--%s %s: ignored, because the environment of wardenctl has no such variable", flag, key)
				continue
			}
			e = key + "=" + value
		}
		env = append(env, e)
	}
	return env, nil
}

// variables returns a service's environment variables. Those from --env-file come first, so that
// flags override them.
func (c *console) variables(flag string, u *serviceChange) ([]string, error) {
	var ofFiles []string
	for _, path := range u.envFiles {
		env, err := c.readEnvFile(path)
		if err != nil {
			return nil, err
		}
		ofFiles = append(ofFiles, env...)
	}
	ofFlags, err := c.environment(flag, u.envAdd)
	return append(ofFiles, ofFlags...), err
}

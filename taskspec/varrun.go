package taskspec

import (
	"path"
	"slices"
	"strings"

	"warden"
)

// Most images link /var/run to /run, which holds warden.SecretsDir and Warden's other folders. A
// mount below /var/run can therefore meet these folders, although its target does not show that.

// inRun resolves target through the link /var/run. It returns "" for a target outside /var/run.
func inRun(target string) string {
	if !Within(target, "/var/run") {
		return ""
	}
	return strings.TrimPrefix(target, "/var")
}

// meets reports whether m's target, resolved through /var/run, equals, contains or lies inside
// path.
func (m Mount) meets(path string) bool {
	at := inRun(m.Target)
	return at != "" && (Within(at, path) || Within(path, at))
}

// MountsMeetSecrets reports whether a mount may cover warden.SecretsDir or lie inside it.
func (p Program) MountsMeetSecrets() bool {
	return p.Image != warden.HostImage && slices.ContainsFunc(p.Mounts, func(m Mount) bool { return m.meets(warden.SecretsDir) })
}

// CheckVarRun returns why nodes would reject each task if the image has the link /var/run, or nil.
// Only nodes read images, so callers report the error as a warning.
func CheckVarRun(s Spec) error {
	if s.Identity != nil {
		if err := CheckVarRunFor(s, warden.IdentityDir); err != nil {
			return err
		}
	}
	if !s.MountsMeetSecrets() {
		return nil
	}
	for _, f := range s.Files {
		file := path.Clean(secretPath(f.Target))
		if at := inRun(file); at != "" {
			file = at
		}
		var holder Mount // the innermost mount that contains the file
		for _, m := range s.Mounts {
			switch {
			case !m.meets(file):
			case Within(inRun(m.Target), file):
				return errTaken(m, file, "the secret "+warden.Clip(f.Secret))
			case len(m.Target) > len(holder.Target):
				holder = m
			}
		}
		if holder.ReadOnly && Within(file, warden.SecretsDir) {
			return warden.Hint(invalid("secret %q cannot be at %s: most images link /var/run to /run, and the mount at %s is read-only",
				warden.Clip(f.Secret), warden.Clip(file), warden.Clip(holder.Target)),
				"make the mount writable, mount only the file that the program needs, or give the secret a target outside /run")
		}
	}
	return nil
}

// CheckVarRunFor refuses a mount whose target, resolved through /var/run, equals, contains or lies
// inside dir. dir is a folder that the node mounts for the task. Errors: CodeInvalid.
func CheckVarRunFor(s Spec, dir string) error {
	i := slices.IndexFunc(s.Mounts, func(m Mount) bool { return m.meets(dir) })
	if i < 0 || s.Image == warden.HostImage {
		return nil
	}
	return warden.Hint(invalid("a mount cannot have the target %s: most images link /var/run to /run, and the task needs %s",
		warden.Clip(s.Mounts[i].Target), dir), "mount only the file or folder that the program needs, or choose another target")
}

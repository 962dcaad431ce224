package taskspec

import (
	"path"
	"strings"

	"warden"
)

// configTargetMax is the maximum length of a config's path in a task, in bytes. The kernel allows
// 4,096 bytes, including the prefix that executors add.
const configTargetMax = 2048

// reserved lists the directories of a task that cannot hold a config: the kernel's file systems,
// the directory of secrets, and /.warden, which holds the launcher of containers.
var reserved = []string{"/proc", "/sys", "/dev", warden.SecretsDir, "/.warden"}

// CheckConfigs refuses configs that a task cannot have as files. Errors: CodeInvalid, CodeTooLarge.
func CheckConfigs(files []File) error {
	if len(files) > warden.SecretRefsMax {
		return tooLarge("%d configs; the limit is %d", len(files), warden.SecretRefsMax)
	}
	targets := make(map[string]string, len(files))
	for _, f := range files {
		t := f.Target
		if len(t) > configTargetMax || !path.IsAbs(t) || t == "/" || path.Clean(t) != t || strings.ContainsRune(t, 0) {
			return warden.Hint(invalid("the target %q of config %q is not the absolute path of a file", warden.Clip(t), warden.Clip(f.Secret)), "write it as target=/etc/app.conf")
		}
		if dir := ReservedFor(t); dir != "" {
			return warden.Hint(invalid("config %q cannot have the target %s: %s is not for configs", warden.Clip(f.Secret), warden.Clip(t), dir), "choose another target=")
		}
		if f.Mode > 0o777 {
			return invalid("mode %#o of config %q has more than the permission bits 0777", f.Mode, warden.Clip(f.Secret))
		}
		for other, name := range targets {
			if Within(t, other) || Within(other, t) {
				return warden.Hint(invalid("configs %q and %q cannot both be there: their targets are %s and %s", warden.Clip(name), warden.Clip(f.Secret), warden.Clip(other), warden.Clip(t)),
					"give each config its own target=")
			}
		}
		targets[t] = f.Secret
	}
	return nil
}

// Within reports whether the clean path is the directory or below it. Pure.
func Within(path, dir string) bool {
	return path == dir || dir == "/" || strings.HasPrefix(path, dir+"/")
}

package taskspec

import (
	"path"
	"slices"
	"strings"

	"warden"
)

// SecretTarget returns the canonical spelling of a secret's target. A path below warden.SecretsDir
// becomes relative to that directory, so that a file directly in it has the plain name that nodes
// of every version understand. Only a path outside the directory stays absolute. Pure.
func SecretTarget(target string) string {
	if !strings.Contains(target, "/") || strings.HasSuffix(target, "/") {
		return target
	}
	return strings.TrimPrefix(path.Clean(target), warden.SecretsDir+"/")
}

// secretPath returns the absolute path that a secret with this target has in its task.
func secretPath(target string) string {
	if path.IsAbs(target) {
		return target
	}
	return warden.SecretsDir + "/" + target
}

// CheckSecrets refuses secrets that a task cannot have beside its configs and mounts. A target is
// an absolute path, or a path relative to warden.SecretsDir. It may lie inside a mount. The number
// of secrets is not checked. Errors: CodeInvalid.
func CheckSecrets(secrets, configs []File, mounts []Mount) error {
	for i, f := range secrets {
		if err := f.checkSecret(); err != nil {
			return err
		}
		at := secretPath(f.Target)
		clash := func(noun string, other File, path string) error {
			if !Within(at, path) && !Within(path, at) {
				return nil
			}
			return warden.Hint(invalid("%s %q and secret %q cannot both be there: their targets are %s and %s", noun, warden.Clip(other.Secret), warden.Clip(f.Secret), warden.Clip(path), warden.Clip(at)),
				"give each file its own target=")
		}
		for _, other := range secrets[:i] {
			if secretPath(other.Target) == at {
				return warden.Hint(invalid("two secrets have the target %q", warden.Clip(f.Target)), "give each secret its own target=")
			}
			if err := clash("secret", other, secretPath(other.Target)); err != nil {
				return err
			}
		}
		for _, other := range configs {
			if err := clash("config", other, other.Target); err != nil {
				return err
			}
		}
		if i := slices.IndexFunc(mounts, func(m Mount) bool { return Within(m.Target, at) }); i >= 0 {
			return errTaken(mounts[i], at, "the secret "+warden.Clip(f.Secret))
		}
	}
	return nil
}

// checkSecret checks the target and the mode of one secret.
func (f File) checkSecret() error {
	if !strings.Contains(f.Target, "/") {
		return CheckFiles([]File{f})
	}
	if f.Mode > 0o777 {
		return f.errMode()
	}
	at := secretPath(f.Target)
	if !cleanPath(at) || at == "/" {
		return warden.Hint(invalid("the target %q of secret %q is neither a file name nor the path of a file", warden.Clip(f.Target), warden.Clip(f.Secret)),
			"write it as target=/etc/app/key, or as target=app/key for a file below "+warden.SecretsDir)
	}
	if name, below := strings.CutPrefix(at, warden.SecretsDir+"/"); below {
		for element := range strings.SplitSeq(name, "/") {
			if err := CheckTarget(element); err != nil {
				return err
			}
		}
	} else if dir := ReservedFor(at); dir == warden.SecretsDir {
		return warden.Hint(invalid("secret %q cannot have the target %s: %s must stay a folder", warden.Clip(f.Secret), at, dir), "name a file, such as target="+dir+"/key")
	} else if dir != "" {
		return warden.Hint(invalid("secret %q cannot have the target %s: %s is not for secrets", warden.Clip(f.Secret), warden.Clip(at), dir), "choose another target=")
	}
	return nil
}

func (f File) errMode() error {
	return invalid("mode %#o of secret %q has more than the permission bits 0777", f.Mode, warden.Clip(f.Secret))
}

// ReservedFor returns the reserved directory, such as /proc or warden.SecretsDir, that is at, above
// or below the clean path. It returns "" if a single file can be mounted at the path. Pure.
func ReservedFor(path string) string {
	for _, dir := range reserved {
		if Within(path, dir) || Within(dir, path) {
			return dir
		}
	}
	return ""
}

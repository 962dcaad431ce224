package runner

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"warden/executor/confine"
)

// DefaultPath is the search path for commands if the task's environment has no PATH.
const DefaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// Find searches for a program as a shell in the directory dir would, using the PATH in env. If dir
// is "", it is the working directory. Find returns ENOEXEC for a 32-bit program, which the seccomp
// filter would kill.
func Find(name, dir string, env []string) (string, error) {
	from := func(path string) string {
		if dir == "" || filepath.IsAbs(path) {
			return path
		}
		return dir + "/" + path
	}
	candidates := []string{name}
	if !strings.Contains(name, "/") {
		candidates = nil
		for _, folder := range filepath.SplitList(searchPath(env)) {
			candidates = append(candidates, filepath.Join(folder, name))
		}
	}
	err := error(unix.ENOENT)
	for _, path := range candidates {
		// For a path, exec reports the exact reason itself.
		if !strings.Contains(name, "/") {
			if info, statErr := os.Stat(from(path)); statErr != nil || info.IsDir() {
				continue
			}
			if unix.Access(from(path), unix.X_OK) != nil {
				err = unix.EACCES
				continue
			}
		}
		if confine.Foreign(from(path)) {
			return "", unix.ENOEXEC
		}
		return path, nil
	}
	return "", err
}

func searchPath(env []string) string {
	path := DefaultPath
	for _, v := range env {
		if value, ok := strings.CutPrefix(v, "PATH="); ok {
			path = value
		}
	}
	return path
}

// Merge combines two lists of environment variables. If both set a variable, over wins.
func Merge(base, over []string) []string {
	out := slices.Clone(over)
	for _, v := range base {
		name, _, _ := strings.Cut(v, "=")
		if !slices.ContainsFunc(over, func(o string) bool { return strings.HasPrefix(o, name+"=") }) {
			out = append(out, v)
		}
	}
	return out
}

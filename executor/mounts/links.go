package mounts

import (
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
	"warden/taskspec"
)

// Resolve replaces each symlink in target by its text, even if the link leads nowhere. Unlike the
// kernel, it never leaves the calling thread's root: not with "..", and not through /proc.
func Resolve(target string) (string, error) {
	real, _, err := resolveText("", target)
	return real, err
}

// InSecretsDir returns the path relative to warden.SecretsDir to which symlinks lead the absolute
// path target, or "" if target is elsewhere. Most images link /var/run to /run, for example.
//
// The task's root is at the path root, or is the calling thread's root if root is "". covered lists
// the targets of the task's mounts. A symlink below one of them does not count: the mount either
// hides the link, or lets other tasks make it.
func InSecretsDir(root, target string, covered []string) string {
	real, links, err := resolveText(root, target)
	name, isInside := strings.CutPrefix(real, warden.SecretsDir+"/")
	if err != nil || !isInside {
		return ""
	}
	for _, mount := range covered {
		at, _, err := resolveText(root, mount)
		if err != nil || slices.ContainsFunc(links, func(link string) bool { return taskspec.Within(link, at) }) {
			return ""
		}
	}
	return name
}

// resolveText is like Resolve below the folder root, and also returns the resolved locations of the
// links. Its results are relative to root.
func resolveText(root, target string) (real string, links []string, err error) {
	const linksMax = 40 // the kernel's limit
	real = "/"
	for rest := strings.Split(target, "/"); len(rest) > 0; {
		next := path.Join(real, rest[0])
		rest = rest[1:]
		text, err := os.Readlink(root + next)
		if err != nil { // whoever opens the result reports an error that matters
			real = next
			continue
		}
		if links = append(links, next); len(links) > linksMax {
			return "", nil, unix.ELOOP
		}
		if path.IsAbs(text) {
			real = "/"
		}
		rest = append(strings.Split(text, "/"), rest...)
	}
	return real, links, nil
}

// TargetsOf returns the targets of the mounts.
func TargetsOf(all []taskspec.Mount) (targets []string) {
	for _, m := range all {
		targets = append(targets, m.Target)
	}
	return targets
}

package process

import (
	"errors"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/cgroups"
)

// needed are the capabilities without which no task can start.
var needed = []struct {
	bit  int
	name string
}{
	{unix.CAP_SYS_ADMIN, "SYS_ADMIN"},                                                                                // namespaces and mounts
	{unix.CAP_SETUID, "SETUID"}, {unix.CAP_SETGID, "SETGID"}, {unix.CAP_CHOWN, "CHOWN"}, {unix.CAP_FOWNER, "FOWNER"}, // a task's own uid, and its files
	{unix.CAP_KILL, "KILL"}, // to end tasks
}

// explain names the right that the daemon lacks where the kernel denied a trial task something: root in a container has less than root
// on a host. Other errors stay as they are, and so does the code.
func explain(err error) error {
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	status, _ := os.ReadFile("/proc/self/status")
	mounts, _ := os.ReadFile("/proc/self/mounts")
	lacks, flags := missingRights(string(status), string(mounts))
	if len(lacks) == 0 {
		return err
	}
	return warden.Hint(warden.Errorf(warden.CodeOf(err), "", "the daemon lacks %s: %w", strings.Join(lacks, ", "), err),
		"in a container, give it these rights with: docker run "+strings.Join(flags, " "))
}

// missingRights returns what may keep a process from starting tasks, and the flags of docker run that give it. status and mounts are those files
// of its folder in /proc. Pure.
func missingRights(status, mounts string) (lacks, flags []string) {
	for line := range strings.Lines(status) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":\t")
		switch name {
		case "CapEff":
			have, err := strconv.ParseUint(value, 16, 64)
			for _, c := range needed {
				if err == nil && have&(1<<c.bit) == 0 {
					lacks = append(lacks, "the capability "+c.name)
					flags = append(flags, "--cap-add "+c.name)
				}
			}
		case "Seccomp":
			if value == strconv.Itoa(unix.SECCOMP_MODE_FILTER) {
				lacks = append(lacks, "system calls that a seccomp filter forbids")
				flags = append(flags, "--security-opt seccomp=unconfined")
			}
		}
	}
	for line := range strings.Lines(mounts) {
		if f := strings.Fields(line); len(f) > 1 && strings.HasPrefix(f[1], "/proc/") {
			lacks = append(lacks, "parts of /proc that are hidden")
			flags = append(flags, "--security-opt systempaths=unconfined")
			break
		}
	}
	return lacks, flags
}

// denied is the text of an error that crossed a process border and was the kernel's refusal.
type denied string

func (d denied) Error() string { return string(d) }

// Is reports that it is fs.ErrPermission.
func (d denied) Is(target error) bool { return target == fs.ErrPermission }

// unlimited returns the controllers that no task can be limited by. Pure.
func unlimited(found map[string]string) (missing []string) {
	for _, c := range cgroups.Controllers {
		if found[c] == "" {
			missing = append(missing, c)
		}
	}
	return missing
}

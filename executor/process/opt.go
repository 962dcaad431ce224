package process

import (
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
)

// optDir holds programs that do not come from the node's distribution.
const optDir = "/opt"

// seesOpt reports whether a task with the image "host" sees the node's optDir. Services of the
// first edition do not, because an upgrade must not show them more of the node.
func (j initJob) seesOpt() bool { return j.Container.Edition >= warden.FirstEdition }

// opt makes the host's optDir visible in the new root, read-only. On some systems it is a symlink
// to a directory that tasks do not see, such as /var/opt, so the symlink is followed.
func (b *builder) opt() {
	if info, err := os.Stat(optDir); err == nil && info.IsDir() {
		b.mkdir(optDir, 0o755)
		b.mount(optDir, optDir, "", unix.MS_BIND|unix.MS_REC, "")
		b.seal(optDir)
	}
}

// notOnHost returns the error for a task with the image "host" that cannot find its program.
func (j initJob) notOnHost(op string) error {
	seen, hint := "/usr, /bin, /sbin, /lib* and /etc", "install the program there, mount its folder with --mount type=bind, or constrain the service to nodes that have it"
	if j.seesOpt() {
		seen = "/usr, /bin, /sbin, /lib*, /etc and /opt"
	} else if strings.HasPrefix(filepath.Clean(j.Command[0]), optDir+"/") {
		hint = "create the service again, because new services also see /opt; or mount the program's folder with --mount type=bind"
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%.200q: this program or its interpreter is not among the files that the task sees of its node: %s", j.Command[0], seen), hint)
}

package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor/confine"
	"warden/internal/netns"
	"warden/taskspec"
)

// The supervisor makes the task's network namespace for itself, and init is born into it. So it belongs to the user namespace of the host,
// and nobody in the task has a right over its devices, addresses and rules.

// ownNetns reports whether the task gets a network namespace of its own.
func (j job) ownNetns() bool {
	return j.Network == taskspec.NetworkNone || j.Network == taskspec.NetworkOwn
}

// makeNetns moves the calling thread, the supervisor's first, to a new namespace with its loopback up, where the task has one, and tells the
// daemon to connect it.
func (s *supervisor) makeNetns() error {
	const op = "making the task's network namespace"
	if !s.job.ownNetns() {
		return nil
	}
	err := unix.Unshare(unix.CLONE_NEWNET)
	if err == nil {
		err = netns.LoopbackUp()
	}
	for name, value := range s.job.netSettings() {
		if err == nil {
			err = os.WriteFile("/proc/sys/net/ipv4/"+name, []byte(value), 0)
		}
	}
	switch {
	case errors.Is(err, fs.ErrPermission):
		return warden.Hint(warden.Recode(warden.CodeUnsupported, op, err), "the daemon needs the capability NET_ADMIN: in a container, add it with docker run --cap-add NET_ADMIN")
	case err != nil:
		return warden.Recode(warden.CodeInternal, op, err)
	case s.job.Network == taskspec.NetworkOwn:
		return warden.Recode(warden.CodeInternal, "telling the daemon of the task's network namespace", writeFrame(s.daemon, report{Netns: true}))
	}
	return nil
}

// awaitConnection returns when the daemon has connected the task's network, where it is to do that.
func (s *supervisor) awaitConnection() error {
	if s.job.Network != taskspec.NetworkOwn {
		return nil
	}
	var c connected
	return warden.Recode(warden.CodeInternal, "waiting for the task's network", readFrame(s.answers, &c))
}

// netSettings returns the settings, below net.ipv4, with which the program may listen on each port and send pings: it has no capabilities.
func (j job) netSettings() map[string]string {
	last := j.IDBase
	if id, err := j.hostID(confine.IDsPerTask - 1); err == nil {
		last = id
	}
	return map[string]string{"ip_unprivileged_port_start": "0", "ping_group_range": fmt.Sprintf("%d %d", j.IDBase, last)}
}

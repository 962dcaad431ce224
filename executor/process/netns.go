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

// The supervisor creates the task's network namespace and enters it, and init inherits it. The
// namespace therefore belongs to the host's user namespace, and no process of the task can change
// its devices, addresses or rules.
//
// The capability NET_RAW has no effect in such a namespace. For a task with this capability, init
// creates the namespace and the supervisor enters it. The task still cannot change the namespace,
// because it never has NET_ADMIN.

// ownNetns reports whether the task gets a network namespace of its own.
func (j job) ownNetns() bool {
	return j.Network == taskspec.NetworkNone || j.Network == taskspec.NetworkOwn
}

// netnsFlag returns CLONE_NEWNET if init creates the task's network namespace, and otherwise 0.
func (j job) netnsFlag() uintptr {
	if j.ownNetns() && j.Container.CapabilityMask()&(1<<unix.CAP_NET_RAW) != 0 {
		return unix.CLONE_NEWNET
	}
	return 0
}

// makeNetns moves the calling thread, which is the supervisor's main thread, to a new network
// namespace. It does nothing if the task uses the host's network, or if init creates the namespace.
func (s *supervisor) makeNetns() error {
	if !s.job.ownNetns() || s.job.netnsFlag() != 0 {
		return nil
	}
	return s.enterNetns(func() error { return unix.Unshare(unix.CLONE_NEWNET) })
}

// joinNetns moves the calling thread, which is the supervisor's main thread, to the network
// namespace that init has created. It does nothing if init has created none.
func (s *supervisor) joinNetns() error {
	if s.job.netnsFlag() == 0 {
		return nil
	}
	return s.enterNetns(func() error {
		ns, err := os.Open(netns.Of(s.init.Process.Pid))
		if err != nil {
			return err
		}
		defer ns.Close()
		return unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET)
	})
}

// enterNetns calls enter to move the calling thread to the task's network namespace, and brings the
// loopback device up. For taskspec.NetworkOwn, it then asks the daemon to connect the namespace.
func (s *supervisor) enterNetns(enter func() error) error {
	const op = "making the task's network namespace"
	err := enter()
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
		return warden.Recode(warden.CodeInternal, "reporting the task's network namespace to the daemon", writeFrame(s.daemon, report{Netns: true}))
	}
	return nil
}

// awaitConnection blocks until the daemon has connected the task's network. It returns at once
// unless the task uses taskspec.NetworkOwn.
func (s *supervisor) awaitConnection() error {
	if s.job.Network != taskspec.NetworkOwn {
		return nil
	}
	var c connected
	return warden.Recode(warden.CodeInternal, "waiting for the task's network", readFrame(s.answers, &c))
}

// netSettings returns the sysctls below net.ipv4 that let the program listen on any port and send
// pings without capabilities.
func (j job) netSettings() map[string]string {
	last := j.IDBase
	if id, err := j.hostID(confine.IDsPerTask - 1); err == nil {
		last = id
	}
	return map[string]string{"ip_unprivileged_port_start": "0", "ping_group_range": fmt.Sprintf("%d %d", j.IDBase, last)}
}

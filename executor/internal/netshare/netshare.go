// Package netshare mounts the NFS and CIFS shares of a task. Package mounts attaches them.
//
// A process of its own, the mounter, mounts a task's shares and lives as long as the task. It makes
// every call that waits for a server, including the last unmount, so the daemon can always walk
// away from it. A killed process stays in the kernel until the server has taken its writes. If the
// server is silent, or the task's lease has ended, the mounter cancels these writes. While the task
// runs, the mounter names silent servers in a file, which this daemon or the next one reads.
//
// Invariants:
//   - A share has no path on the node. No cleanup can reach its files, and the kernel unmounts it
//     when the task and its mounter have ended, whatever became of the daemon.
//   - An executor reports the end of a task only after AwaitWrites, so that the task's replacement
//     gets no late writes.
//   - Each mount has its own cache, and with CIFS its own connection and session.
//   - A share is mounted only from an address that the zone's egress list allows.
//   - A task never gets an unencrypted mount of a share that asks for TLS.
//   - A password goes from the daemon through a socket to the mounter, and from there to the
//     kernel.
//
// References: fsopen(2), nfs(5), mount.cifs(8), and MNT_FORCE in umount2(2).
package netshare

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/mounts"
	"warden/internal/sensitive"
	"warden/taskspec"
)

// mountTime is how long the mount of one share may take.
const mountTime = 30 * time.Second

// The daemon and the mounter exchange messages over a SOCK_SEQPACKET socket:
//
//	daemon: for each share a request and its password; the mounter answers each with a reply
//	daemon: a request without a share, with the task's directory
//	mounter: for each share, sorted by target, the target with the detached mount; or an error
//	daemon or supervisor: the PID of the task's process 1, with its pidfd
//	daemon or supervisor: the task's directory, open and locked
const messageMax = 64 << 10

// request asks the mounter to mount a share.
type request struct {
	Share           *taskspec.Share
	Addr            netip.Addr // the address of the share's server
	Target, Subpath string
	Dir             string // only in the last request
}

// reply says why a share could not be mounted, or is empty.
type reply struct{ Error string }

// Mount starts a mounter that mounts the task's shares, and returns the link to it, which the
// caller must close. It returns nil if the task has no share. self is a program that calls Main.
// dir is the task's directory, which must exist while the task runs. ids translates the options uid
// and gid. Errors: CodeInvalid; CodeUnavailable if a mount fails; the error of ctx.
func Mount(ctx context.Context, self, dir string, spec executor.Spec, ids mounts.IDs) (link *os.File, err error) {
	if !slices.ContainsFunc(spec.Mounts, taskspec.Mount.IsShare) {
		return nil, nil
	}
	const op = "starting the keeper of the task's shares"
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	ours, theirs := os.NewFile(uintptr(pair[0]), "mounter"), os.NewFile(uintptr(pair[1]), "daemon")
	cmd := &exec.Cmd{Path: self, Args: []string{"warden", verb, spec.TaskID}, Dir: "/", Env: []string{"GOMAXPROCS=1"},
		ExtraFiles: []*os.File{theirs}, SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	err = cmd.Start()
	theirs.Close()
	if err != nil {
		ours.Close()
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	go cmd.Wait() // ends with the mounter
	defer func() {
		if err != nil {
			_ = cmd.Process.Kill()
			ours.Close()
		}
	}()
	for _, m := range spec.Mounts {
		if m.IsShare() {
			if err := ask(ctx, ours, spec, m, ids); err != nil {
				return nil, err
			}
		}
	}
	if err := sendJSON(ours, request{Dir: dir}); err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	return ours, nil
}

// ask has the mounter mount m, and waits for the result.
func ask(ctx context.Context, link *os.File, spec executor.Spec, m taskspec.Mount, ids mounts.IDs) error {
	share, err := m.Share()
	if err != nil {
		return err
	}
	op := "mounting " + warden.Clip(share.String()) + " at " + warden.Clip(m.Target)
	if share.Type == taskspec.ShareCIFS {
		setOwner(share.Options, ids, spec.Container.IsStrict())
	}
	bounded, cancel := context.WithTimeout(ctx, mountTime)
	defer cancel()
	addr, err := choose(bounded, &share, spec.Egress, m.Zone)
	if err != nil {
		return cmp.Or(ctx.Err(), warden.Recode(warden.CodeUnavailable, op, err))
	}
	// A shutdown wakes the read below, even if the mounter is stuck in the kernel.
	fd := int(link.Fd())
	woken := make(chan struct{})
	stop := context.AfterFunc(bounded, func() { _ = unix.Shutdown(fd, unix.SHUT_RDWR); close(woken) })
	var r reply
	if err = sendJSON(link, request{Share: &share, Addr: addr, Target: m.Target, Subpath: m.Subpath}); err == nil && share.Secret != "" {
		err = sendPassword(link, passwordOf(spec, share))
	}
	if err == nil {
		err = receiveJSON(link, &r)
	}
	switch {
	case !stop():
		<-woken
		return cmp.Or(ctx.Err(), warden.Errorf(warden.CodeUnavailable, op, "the server has not finished within %s%s",
			mountTime, tlsAdvice(&share)))
	case warden.CodeOf(err) == warden.CodeInvalid:
		return warden.Wrap(op, err)
	case err != nil:
		return warden.Recode(warden.CodeInternal, op, err)
	case r.Error != "":
		return warden.Errorf(warden.CodeUnavailable, op, "%s", r.Error)
	}
	return nil
}

// setOwner turns the owner that a CIFS share's files have in the task into ids of the node.
func setOwner(options map[string]string, ids mounts.IDs, isStrict bool) {
	for name, of := range map[string]mounts.IDMap{"uid": ids.UIDs, "gid": ids.GIDs} {
		id, _ := strconv.Atoi(options[name]) // root if the option is absent
		options[name] = strconv.Itoa(of.Host(id))
	}
	// A strict task has one user, who gets the share as that user would get a volume.
	if _, asked := options["perm"]; isStrict && !asked {
		options["noperm"] = ""
	}
}

func passwordOf(spec executor.Spec, share taskspec.Share) (none sensitive.Bytes) {
	for _, f := range spec.Secrets {
		if taskspec.SecretTarget(f.Target) == taskspec.SecretTarget(share.Secret) {
			return f.Data
		}
	}
	return none
}

// passwordMax is the length of the longest value that fsconfig(2) takes.
const passwordMax = 255

// sendPassword sends the secret's value without a final line break.
func sendPassword(link *os.File, secret sensitive.Bytes) error {
	refusal := warden.Errorf(warden.CodeInvalid, "", "the secret with the password must have 1 to %d bytes, and no zero byte", passwordMax)
	if secret.Len() == 0 {
		return refusal
	}
	return secret.Use(func(data []byte) error {
		password, err := executor.EnvValue("", data)
		if err != nil || len(password) == 0 || len(password) > passwordMax {
			return refusal
		}
		return send(link, password, nil)
	})
}

// Tree returns the detached mount of a source. If that is a share, the mount comes from the mounter
// at link, and the calls must follow the order of mounts.Sources. The caller closes the mount, and
// later link.
func Tree(link *os.File, source *mounts.Source, ids mounts.IDs) (*os.File, error) {
	if !source.IsShare() {
		return source.Tree(ids)
	}
	target, tree, err := receive(link, make([]byte, messageMax))
	if err == nil && tree == nil {
		err = errors.New("the keeper has failed: " + string(target))
	} else if err == nil && string(target) != source.Target {
		tree.Close()
		err = errors.New("the keeper has sent another mount")
	}
	return tree, warden.Recode(warden.CodeInternal, "mounting "+warden.Clip(source.Target), err)
}

// Follow tells the mounter at link that pid is the task's process 1, and hands it the lock on the
// task's directory. It does nothing if link is nil. Errors: CodeInternal.
func Follow(link *os.File, pid int, dir string) error {
	if link == nil {
		return nil
	}
	return warden.Recode(warden.CodeInternal, "naming the task to the keeper of its shares", follow(link, pid, dir))
}

func follow(link *os.File, pid int, dir string) error {
	lock, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return os.NewSyscallError("flock", err)
	}
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return os.NewSyscallError("pidfd_open", err)
	}
	pidfd := os.NewFile(uintptr(fd), "pidfd")
	defer pidfd.Close()
	if err := send(link, []byte(strconv.Itoa(pid)), pidfd); err != nil {
		return err
	}
	return send(link, []byte(dir), lock)
}

// send sends a message, with file unless that is nil.
func send(link *os.File, data []byte, file *os.File) error {
	var rights []byte
	if file != nil {
		rights = unix.UnixRights(int(file.Fd()))
	}
	for {
		if err := unix.Sendmsg(int(link.Fd()), data, rights, nil, unix.MSG_NOSIGNAL); !errors.Is(err, unix.EINTR) {
			return os.NewSyscallError("sendmsg", err)
		}
	}
}

// receive reads a message into buffer. It returns io.EOF if the other end is closed.
func receive(link *os.File, buffer []byte) (data []byte, file *os.File, err error) {
	rights := make([]byte, unix.CmsgSpace(4))
	n, rightsLen, _, _, err := unix.Recvmsg(int(link.Fd()), buffer, rights, unix.MSG_CMSG_CLOEXEC)
	switch {
	case errors.Is(err, unix.EINTR):
		return receive(link, buffer)
	case err != nil:
		return nil, nil, os.NewSyscallError("recvmsg", err)
	case n == 0:
		return nil, nil, io.EOF
	}
	if messages, _ := unix.ParseSocketControlMessage(rights[:rightsLen]); len(messages) > 0 {
		if fds, _ := unix.ParseUnixRights(&messages[0]); len(fds) > 0 {
			file = os.NewFile(uintptr(fds[0]), "received")
		}
	}
	return buffer[:n], file, nil
}

func sendJSON(link *os.File, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return send(link, data, nil)
}

func receiveJSON(link *os.File, v any) error {
	data, _, err := receive(link, make([]byte, messageMax))
	if err != nil {
		return err
	}
	return json.Unmarshal(data, v)
}

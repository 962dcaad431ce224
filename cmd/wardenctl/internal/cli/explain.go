package cli

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/hostprog"
	"warden/internal/shellword"
	"warden/remote"
)

// Explain converts a call's error into an error with a code. The result says why the daemon was
// unreachable, what the daemon replied, or why this daemon does not serve the call.
func (d *Daemon) Explain(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if many, ok := errors.AsType[ui.Several](err); ok {
		for i := range many {
			many[i] = d.Explain(ctx, many[i])
		}
		return many
	}
	if _, ok := errors.AsType[*warden.Error](err); ok {
		return err
	}
	st, ok := status.FromError(err)
	if !ok {
		return warden.Recode(warden.CodeOf(err), "", err)
	}
	if dialErr := d.DialErr.Load(); dialErr != nil && st.Code() == codes.Unavailable {
		return d.To.Unreachable(*dialErr)
	}
	if d.Remote != nil && st.Code() == codes.Unavailable && len(st.Details()) == 0 {
		return d.explainCut(err)
	}
	if st.Code() == codes.DeadlineExceeded && len(st.Details()) == 0 {
		return warden.Hint(warden.Errorf(warden.CodeTimeout, "waiting for "+d.To.Name, "no answer in time; the outcome is unknown"),
			d.repeat("to wait longer, use --timeout"))
	}
	if unknownCall(err) {
		if d.Remote != nil {
			return errNewCall
		}
		if info, infoErr := d.Info(ctx); infoErr == nil {
			if info.GetState() == "running" && info.GetRole() == api.Role_ROLE_MANAGER {
				return errNewCall
			}
			return clusterhealth.NotServing(info)
		}
	}
	return api.FromError(err)
}

// errNewCall is for a call that the managers of the last release do not have.
var errNewCall = warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "this command becomes available when all managers are upgraded"),
	"`wardenctl status` names the managers that are not upgraded yet")

// Tests replace these facts about the machine.
var goos, stateDir, root = runtime.GOOS, warden.DefaultStateDir, os.DirFS("/")

// unitHint says how to start the daemon of the socket with systemd. It returns "" unless the socket
// is the default one, systemd runs, and the unit is installed. For a manager without root,
// warden.service is an alias, but the journal knows only the real name.
func unitHint(socket string) string {
	if _, err := fs.Stat(root, "run/systemd/system"); err != nil || socket != warden.DefaultSocket {
		return ""
	}
	for _, dir := range []string{"etc", "run", "usr/local/lib", "usr/lib", "lib"} {
		if _, err := fs.Stat(root, dir+"/systemd/system/warden.service"); err == nil {
			return "start the daemon with `systemctl start warden`; `journalctl -u warden -u warden-manager` shows its log"
		}
	}
	return ""
}

// noCluster explains a failed dial of the default socket, if the user has named no host or context.
// On a machine that has never run a daemon, the user most likely means a cluster elsewhere.
func noCluster(err error) error {
	_, noState := os.Stat(stateDir)
	if goos == "linux" && !(errors.Is(err, fs.ErrNotExist) && errors.Is(noState, fs.ErrNotExist)) {
		return unreachable(warden.DefaultSocket, err)
	}
	why := "you are not logged in to a cluster"
	hint := "run the `wardenctl login` line that an admin gets from `wardenctl operator invite`, or reach a manager with --host ssh://HOST"
	if names, _ := remote.UserFolder().Names(); len(names) > 0 {
		why, hint = "no context is in use", "choose a context with `wardenctl context use NAME` (you have "+strings.Join(names, ", ")+")"
	}
	if goos == "linux" {
		why += ", and this machine has no daemon at " + warden.DefaultSocket
		hint += "; to make this machine a node instead, " + cmp.Or(unitHint(warden.DefaultSocket), "start a daemon with `warden run`")
	}
	return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "%s", why), hint)
}

// unreachable explains a failed dial of the socket.
func unreachable(socket string, err error) error {
	op := "connecting to the daemon at " + socket
	switch {
	case goos != "linux":
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "%w", err),
			"the daemon runs only on Linux: reach a host with --host ssh://HOST, or a cluster with `wardenctl login`")
	case errors.Is(err, fs.ErrNotExist):
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "the socket does not exist"),
			cmp.Or(unitHint(socket), "start a daemon with `warden run`, or name the socket of a running one with --host unix:///path"))
	case errors.Is(err, fs.ErrPermission):
		return warden.Hint(warden.Errorf(warden.CodeDenied, op, "permission denied"), groupHint(socket))
	case errors.Is(err, syscall.ECONNREFUSED):
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "no daemon is listening"),
			cmp.Or(unitHint(socket), "the daemon has stopped: read its log, then start it with `warden run`"))
	}
	return warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "%w", err), "check the path given with --host or WARDEN_HOST")
}

// socketGroup is the group whose members may use the daemon's socket.
const socketGroup = "warden"

// groupHint says how to get the right to use the socket.
func groupHint(socket string) string {
	if info, err := os.Stat(socket); err == nil && info.Mode().Perm() == 0o600 {
		return "run the command as root, or use `wardenctl login`: only root and the daemon's own user can use this socket"
	}
	switch group, exists := hostprog.LookupGroup(socketGroup); {
	case !exists:
		return "run the command as root; or create the group `" + socketGroup + "` and join it: `sudo groupadd --system " + socketGroup +
			" && sudo usermod -aG " + socketGroup + " $USER`, then restart the daemon and log in again. " +
			"Members have full control of this daemon"
	case isMember(group):
		// When the daemon started, the group was missing, or its directory service did not answer.
		return "run the command as root, or give the socket to your group `" + socketGroup + "`: `sudo chgrp " + socketGroup + " " +
			shellword.Quote(socket) + "`. Members have full control of this daemon"
	case !group.IsLocal:
		return "run the command as root, or join the group `" + socketGroup + "` in your directory service, then log in again. " +
			"Members have full control of this daemon"
	}
	return "run the command as root, or join the group `" + socketGroup + "`: `sudo usermod -aG " + socketGroup + " $USER`, " +
		"then log in again. Members have full control of this daemon"
}

func isMember(group hostprog.Group) bool {
	own, _ := os.Getgroups()
	return slices.Contains(append(own, os.Getegid()), group.ID)
}

// repeat returns the hint for a call whose outcome is unknown. If a change was sent, the hint
// explains how to retry it safely. The text more is always included.
func (d *Daemon) repeat(more string) string {
	if !d.changes.Load() {
		return more
	}
	return "the change may have been made; to repeat it safely, run the same command with --request-id " + d.Run + "; " + more
}

// Code returns the code of a call's error.
func Code(err error) warden.Code { return warden.CodeOf(api.FromError(err)) }

// unknownCall reports whether a call has failed because the daemon does not serve it.
func unknownCall(err error) bool {
	st := status.Convert(err)
	return st.Code() == codes.Unimplemented && len(st.Details()) == 0
}

package plane

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
	"warden/network/tunnel"
)

// olderName is the abstract socket that older versions use as their lock on the host's network. Any
// local user can bind the name, so this version respects it only if its holder is a real network
// process. This version also binds the name if it is free, to keep older versions out.
const olderName = "@warden-network"

// one is the exclusive lock on the host's network.
type one struct {
	lock  *os.File
	older *os.File // the socket bound to olderName; nil if another process has the name
}

// takeNetwork locks the host's network until release is called or the process exits. Errors:
// CodeInUse if another process holds the lock.
func takeNetwork() (*one, error) {
	o := &one{}
	o.takeName()
	err := error(unix.EBUSY)
	if o.older != nil || !isOfProcess(olderName) {
		o.lock, err = tunnel.Lock()
	}
	if err == nil {
		return o, nil
	}
	o.release()
	if errors.Is(err, unix.EBUSY) {
		return nil, warden.Errorf(warden.CodeInUse, "", "another Warden daemon manages the network of this host")
	}
	return nil, warden.Recode(warden.CodeInternal, "claiming the host's network", err)
}

// takeName binds olderName if it is free.
func (o *one) takeName() {
	if o.older == nil {
		o.older, _ = bind(olderName)
	}
}

func (o *one) release() {
	for _, f := range []*os.File{o.lock, o.older} {
		if f != nil {
			f.Close()
		}
	}
}

// bind returns a Unix socket that is bound to name. The socket does not listen, so nobody can
// connect to it.
func bind(name string) (*os.File, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	socket := os.NewFile(uintptr(fd), name)
	if err := unix.Bind(fd, &unix.SockaddrUnix{Name: name}); err != nil {
		socket.Close()
		return nil, err
	}
	return socket, nil
}

// isOfProcess reports whether a network process holds the abstract socket. Any program can imitate
// the command line of a network process, so the holder must also have CAP_NET_ADMIN.
func isOfProcess(name string) bool {
	socket := ""
	sockets, _ := os.ReadFile("/proc/thread-self/net/unix")
	for line := range strings.Lines(string(sockets)) {
		if f := strings.Fields(line); len(f) == 8 && f[7] == name {
			socket = "socket:[" + f[6] + "]"
		}
	}
	own, _ := os.Readlink("/proc/self/ns/user")
	all, _ := filepath.Glob("/proc/[0-9]*")
	for _, process := range all {
		line, _ := os.ReadFile(process + "/cmdline")
		if argv := strings.Split(string(line), "\x00"); len(argv) < 2 || argv[1] != verb {
			continue
		}
		pid, _ := strconv.Atoi(filepath.Base(process))
		// Compare user namespaces, because any user can have all capabilities in a new one.
		users, err := os.Readlink(process + "/ns/user")
		if err != nil || users != own || !hasCapability(pid, unix.CAP_NET_ADMIN) {
			continue
		}
		files, _ := filepath.Glob(process + "/fd/*")
		for _, f := range files {
			if at, _ := os.Readlink(f); at == socket {
				return true
			}
		}
	}
	return false
}

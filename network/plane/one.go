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

// olderName is the abstract socket that kept processes of older versions away from each other. Any local user can take the name, so it decides
// nothing here, but while such a process has it, the network is that one's. This process takes the name too, where it is free, to keep them away.
const olderName = "@warden-network"

// one is the right to manage the host's network, which one process has.
type one struct {
	lock  *os.File
	older *os.File // nil: somebody else has the name
}

// takeNetwork claims the host's network until the process ends. Errors: CodeInUse: another process has it.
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

// takeName takes olderName if it is free.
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

// bind returns a socket that has the name. It does not listen: nobody can connect to it.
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

// isOfProcess reports whether a network process has the abstract socket. Others can call themselves so, but they lack the capability.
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
		users, err := os.Readlink(process + "/ns/user") // in one of its own, everybody has all capabilities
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

package tunnel

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden/internal/chans"
	"warden/internal/sandbox"
	"warden/internal/unixsocket"
)

const (
	// priority is the nice value of the process's threads; see hasten.
	priority = -10
	// queue is the length of the device's transmit queue. The default of 500 drops packets when a
	// few thousand connections send one packet each.
	queue   = 4096
	endTime = 2 * time.Second // how long to wait for a process to exit
)

// userspace is the engine that runs wireguard-go in a confined process. Its TUN device is
// persistent, and survives the death of the process. The process parses anybody's packets, so the
// engine kills it if it breaks the protocol. Its successor continues with the same key.
type userspace struct {
	name, socket string
	logger       *slog.Logger
	process      *os.Process    // nil if the process is in a PID namespace that this one cannot see
	child        *sandbox.Child // nil if the process was adopted
	unconfined   error          // what the confinement of an adopted process lacks
	dead         chan struct{}  // closed when the process has ended, or was given up
	held         net.Conn       // an idle connection to the process, used to detect its exit
	logged       time.Time      // when an error of the process was last logged

	bounded chan struct{} // closed once free is set
	free    error         // why the process has no memory cgroup of its own
}

// findUserspace connects to the running process of a device, which it adopts if child is nil. It
// returns an error, such as fs.ErrNotExist, if the process is not running.
func (fac factory) findUserspace(name string, child *sandbox.Child) (*userspace, error) {
	u := &userspace{name: name, socket: filepath.Join(fac.dir, name), logger: fac.logger, child: child,
		dead: make(chan struct{}), bounded: make(chan struct{})}
	var err error
	if u.held, err = u.dial(); err != nil {
		return nil, err
	}
	var pid int // a copy, because close resets that of u.process
	if u.process, err = processAt(u.held); err == nil {
		pid = u.process.Pid
		hasten(pid)
	}
	if child == nil {
		if u.unconfined = err; err == nil {
			u.unconfined = sandbox.Tunnel.Check(pid)
		}
	}
	go func() { // ends with the process, or with close
		_, _ = u.held.Read(make([]byte, 1))
		close(u.dead)
		fac.died()
	}()
	go func() { // short-lived; traffic need not wait for the cgroup
		defer close(u.bounded)
		if u.free = err; err == nil {
			u.free = bound(fac.dir, name, pid)
		}
		if u.free != nil && !u.isDead() {
			fac.logger.Warn("a tunnel's process has no memory cgroup, so only its own limit applies", "device", name, "error", u.free)
		}
	}()
	return u, nil
}

// processAt returns the tunnel's process at the other end of c.
func processAt(c net.Conn) (*os.Process, error) {
	peer, err := unixsocket.Peer(c)
	if err != nil {
		return nil, err
	}
	process, err := os.FindProcess(int(peer.Pid))
	// The PID may have been reused. The command line identifies only a process that is not
	// confined, because a confined one could escape its replacement by overwriting that line.
	line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", peer.Pid))
	if sandbox.Tunnel.Check(int(peer.Pid)) != nil && !strings.HasPrefix(string(line), "warden\x00"+sandbox.Tunnel.Verb+"\x00") {
		return nil, errors.New("the process of the tunnel is not visible in /proc")
	}
	return process, err
}

// hasten raises the scheduling priority of a tunnel's process above that of other programs, like
// the kernel's own packet processing. Each packet passes through several threads of the process. On
// an overloaded host, each thread would wait for a CPU, connections between nodes would stall, and
// their retransmissions would add more load.
//
// If the daemon lacks the permission, as in some containers, the priority stays unchanged.
func hasten(process int) {
	// The process leads its own session, so its process group covers exactly its threads.
	_ = unix.Setpriority(unix.PRIO_PGRP, process, priority)
}

// startUserspace creates the TUN device if necessary, and starts its process.
func (fac factory) startUserspace(d *device, mtu int) (*userspace, error) {
	name := d.name()
	dev, err := openTUN(name)
	// EBUSY means that an old process still holds the device, for example because its socket was
	// deleted. Deleting the device ends that process.
	if errors.Is(err, unix.EBUSY) {
		if err = netlink.LinkDel(&netlink.Tuntap{LinkAttrs: netlink.LinkAttrs{Name: name}}); err == nil {
			dev, err = openTUN(name)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("creating the device %s: %w", name, err)
	}
	defer dev.Close()
	if link, err := netlink.LinkByName(name); err != nil {
		return nil, err
	} else if err := errors.Join(netlink.LinkSetGSOMaxSegs(link, segmentsMax), netlink.LinkSetTxQLen(link, queue)); err != nil {
		return nil, fmt.Errorf("setting the segment limit and the queue length of %s: %w", name, err)
	}
	if err := d.setUp(mtu); err != nil {
		return nil, fmt.Errorf("bringing the device %s up: %w", name, err)
	}
	path := filepath.Join(fac.dir, name)
	// A process that was killed leaves its socket file behind.
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	l, err := unixsocket.ListenWithin("unix", fac.dir, name)
	if err != nil {
		return nil, err
	}
	defer l.Close()
	socket, err := l.File()
	if err != nil {
		return nil, err
	}
	defer socket.Close()
	// After a downgrade, "large" tells release 0.4 that the process supports an MTU above UsualMTU.
	args := []string{name, strconv.Itoa(mtu), fmt.Sprint(d.port), "large"}
	child, err := program.Start(sandbox.Options{Args: args, Files: []*os.File{dev, socket},
		Env: []string{fmt.Sprintf("GOMEMLIMIT=%d", memoryLimit), "GOMAXPROCS=" + os.Getenv("GOMAXPROCS")}})
	if err != nil {
		return nil, err
	}
	child.Close()
	u, err := fac.findUserspace(name, child)
	if err != nil {
		return nil, errors.Join(err, child.Stop())
	}
	return u, nil
}

// openTUN opens a persistent TUN device. It retries while the device is busy, because a killed
// process may hold it for a moment.
func openTUN(name string) (f *os.File, err error) {
	for end := time.Now().Add(endTime); ; time.Sleep(time.Millisecond) {
		if f, err = tryTUN(name); !errors.Is(err, unix.EBUSY) || time.Now().After(end) {
			return f, err
		}
	}
}

func tryTUN(name string) (*os.File, error) {
	f, err := attachTUN(name)
	if err != nil {
		return nil, err
	}
	if err := unix.IoctlSetInt(int(f.Fd()), unix.TUNSETPERSIST, 1); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// attachTUN opens a TUN device, and creates it if necessary. A newly created device disappears when
// the file is closed.
func attachTUN(name string) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), "/dev/net/tun")
	r, err := unix.NewIfreq(name)
	if err == nil {
		r.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, r)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

func (u *userspace) dial() (conn net.Conn, err error) {
	err = unixsocket.Within("unix", filepath.Dir(u.socket), filepath.Base(u.socket), func(at *net.UnixAddr) error {
		conn, err = net.Dial(at.Net, at.Name)
		return err
	})
	return conn, err
}

func (u *userspace) isDead() bool { return chans.IsClosed(u.dead) }

// isBounded reports whether the attempt to put the process into a cgroup has finished.
func (u *userspace) isBounded() bool { return chans.IsClosed(u.bounded) }

// stop kills the process and marks the engine as dead, also if the process has not exited after
// endTime. It returns how the process has ended, which only its parent can know.
func (u *userspace) stop() (end error) {
	if u.process != nil {
		_ = u.process.Kill() // if the process survives, startUserspace deletes its device
	}
	var exited <-chan struct{} = u.dead
	if u.child != nil {
		exited = u.child.Exited()
	}
	select {
	case <-exited:
		if u.child != nil {
			end = u.child.Stop()
		}
	case <-time.After(endTime):
	}
	u.held.Close()
	<-u.dead
	return end
}

// replace logs the reason and stops the process, so that Tunnels.repair starts another one.
func (u *userspace) replace(why error) {
	if !u.isDead() {
		u.logger.Warn("replacing the process of a tunnel", "device", u.name, "reason", why)
	}
	_ = u.stop()
}

// close disconnects from the process, which keeps running. It waits for the attempt to create the
// process's cgroup, which could otherwise appear after the device was removed. The wait ends after
// endTime, so that a systemd that hangs does not keep a dead tunnel from restarting.
func (u *userspace) close() {
	u.held.Close()
	if u.process != nil {
		_ = u.process.Release() // closes its pidfd
	}
	select {
	case <-u.bounded:
	case <-time.After(endTime):
	}
}

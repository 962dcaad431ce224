package tunnel

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
	wireguard "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"
)

// verb is the hidden command that runs warden as the process of one device. Its arguments are the
// device's name, MTU and UDP port.
const verb = "internal-tunnel"

// Files that the process is given.
const (
	deviceFD = 3 // an open TUN device
	socketFD = 4 // where it listens for its configuration
	readyFD  = 5 // closed once it serves; what is written there before is why it does not
)

const (
	memoryLimit = 96 << 20 // bytes; less slows it down, without a limit it takes several times as much for the same speed
	memorySpare = 48 << 20 // … and as much more than what lives: 10,000 peers take 380 MB
	memoryMax   = 2 << 30  // the kernel gives it no more, even where it has no cgroup (groupMax): it ends, and the next one goes on with the same key
	priority    = -10      // of its threads (nice); see hasten
	nobody      = 65534    // whom the process runs as, with the one capability that sizes of socket buffers need
	queue       = 4096     // packets that wait for it. The kernel's 500 are less than one of each of some thousand connections, and it drops the others
	startTime   = 10 * time.Second
	endTime     = 2 * time.Second // for the kernel to end one
)

// canServe is whether this program calls Main.
var canServe bool

// Main runs the process of a device if args ask for one. In this case it does not return. A program that makes tunnels has to call Main first.
func Main(args []string) (handled bool) {
	canServe = true
	if len(args) != 5 || args[1] != verb {
		return false
	}
	debug.SetTraceback("none")
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0)
	_ = unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{})
	_ = unix.Setrlimit(unix.RLIMIT_DATA, &unix.Rlimit{Cur: memoryMax, Max: memoryMax})
	signal.Ignore(unix.SIGHUP, unix.SIGINT, unix.SIGPIPE)
	ready := os.NewFile(readyFD, "ready")
	if err := serve(args[2], args[3], args[4], func() { ready.Close() }); err != nil {
		fmt.Fprint(ready, err)
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	unix.Exit(0) // with the race detector, os.Exit sleeps for a second, and the node waits for this port
	return true
}

// serve encrypts until the device is deleted.
func serve(name, size, number string, ready func()) error {
	mtu, err := strconv.Atoi(size)
	if err != nil {
		return err
	}
	port, err := strconv.ParseUint(number, 10, 16)
	if err != nil {
		return err
	}
	if !slices.Contains(devices[:], name) {
		return fmt.Errorf("%q is not the name of a tunnel", name)
	}
	for _, fd := range []int{deviceFD, socketFD, readyFD} {
		unix.CloseOnExec(fd)
	}
	if err := unix.Listen(socketFD, unix.SOMAXCONN); err != nil { // from here on it is known as this process's
		return fmt.Errorf("listening: %w", err)
	}
	l, err := net.FileListener(os.NewFile(socketFD, "socket"))
	if err != nil {
		return fmt.Errorf("taking the socket: %w", err)
	}
	if err := unix.SetNonblock(deviceFD, true); err != nil {
		return err
	}
	dev, err := tun.CreateTUNFromFile(os.NewFile(deviceFD, "/dev/net/tun"), mtu)
	if err != nil {
		return fmt.Errorf("taking the device %s: %w", name, err)
	}
	b := newBudget()
	bind := steadyBind{Bind: conn.NewDefaultBind(), budget: b, port: uint16(port), unread: new(sync.WaitGroup)}
	d := wireguard.NewDevice(&packets{Device: dev, hasMore: func() bool { return isReadable(deviceFD) }, budget: b}, bind,
		wireguard.NewLogger(wireguard.LogLevelError, name+": "))
	b.begin(d)
	// wireguard-go comes up by itself, but takes peers meanwhile. A handshake that it begins before the port is open is lost, and costs 5 s.
	if err := d.Up(); err != nil {
		return explainPort(err, uint32(port))
	}
	bind.unread.Wait() // it makes its buffers first. Meanwhile its handshakes would cross those that wait in the socket
	go func() {        // ends with the process
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() { // ends with the connection
				d.IpcHandle(c)
				limitMemory()
			}()
		}
	}()
	ready()
	<-d.Wait()
	return nil
}

// limitMemory gives the peers that there are their memory: near its limit a program does little else than collect garbage.
func limitMemory() {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"}, {Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	taken := int64(samples[0].Value.Uint64() + samples[1].Value.Uint64()) // what lives, stacks, and what the collector itself needs
	for _, s := range samples[2:] {
		taken -= int64(s.Value.Uint64())
	}
	debug.SetMemoryLimit(max(memoryLimit, taken+memorySpare))
}

// userspace is a device whose packets a process encrypts. The device is the kernel's, and stays when the process dies.
type userspace struct {
	name, socket string
	dead         chan struct{} // closed when the process has ended
	held         net.Conn      // a connection to it, whose end tells that

	bounded chan struct{} // closed when what follows is known
	free    error         // why the process has no memory cgroup of its own
}

// findUserspace returns a device whose process runs; fs.ErrNotExist or another error: it does not.
func (m maker) findUserspace(name string) (*userspace, error) {
	u := &userspace{name: name, socket: filepath.Join(m.dir, name), dead: make(chan struct{}), bounded: make(chan struct{})}
	var err error
	if u.held, err = u.dial(); err != nil {
		return nil, err
	}
	go func() { // ends with the process, or with close
		_, _ = u.held.Read(make([]byte, 1))
		close(u.dead)
		m.died()
	}()
	process, err := processAt(u.held, name)
	if err == nil {
		hasten(process)
	}
	go func() { // ends soon. Traffic does not wait for it
		defer close(u.bounded)
		if u.free = err; err == nil {
			u.free = bound(m.dir, name, process)
		}
		if u.free != nil && !u.isDead() {
			m.logger.Warn("the memory of a tunnel's process has no limit but its own", "device", name, "error", u.free)
		}
	}()
	return u, nil
}

// hasten has the process of a device go before the programs of the host, as the kernel's own work with packets does. Each packet passes through several of its threads. On a host
// with more to do than it has processors, each of them would have to wait for its turn: connections between nodes would stand still, and what they send again would make more
// work for it. Where the daemon may not do that, as in some containers, the process stays as it is.
func hasten(process int) {
	_ = unix.Setpriority(unix.PRIO_PGRP, process, priority) // it leads a session of its own, so these are all its threads
}

// startUserspace makes the device, where there is none, and starts its process.
func (m maker) startUserspace(d *device, mtu int) (*userspace, error) {
	name := d.name()
	if !canServe {
		return nil, errors.New("this program does not call tunnel.Main")
	}
	dev, err := openTUN(name)
	if errors.Is(err, unix.EBUSY) { // A process whose socket was deleted has the device. It ends with the device.
		if err = netlink.LinkDel(&netlink.Tuntap{LinkAttrs: netlink.LinkAttrs{Name: name}}); err == nil {
			dev, err = openTUN(name)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("making the device %s: %w", name, err)
	}
	defer dev.Close()
	if link, err := netlink.LinkByName(name); err != nil {
		return nil, err
	} else if err := errors.Join(netlink.LinkSetGSOMaxSegs(link, segmentsMax), netlink.LinkSetTxQLen(link, queue)); err != nil {
		return nil, fmt.Errorf("setting the segments and the queue of %s: %w", name, err)
	}
	if err := d.setUp(mtu); err != nil { // wireguard-go closes its port when it finds the device down
		return nil, fmt.Errorf("taking the device %s up: %w", name, err)
	}
	path := filepath.Join(m.dir, name)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) { // of a process that was killed
		return nil, err
	}
	short, done, err := shorten(path)
	if err != nil {
		return nil, err
	}
	defer done()
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: short})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false)
	defer l.Close()
	socket, err := l.File()
	if err != nil {
		return nil, err
	}
	defer socket.Close()
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	cmd := &exec.Cmd{Path: "/proc/self/exe", Args: []string{"warden", verb, name, strconv.Itoa(mtu), fmt.Sprint(d.port)}, Dir: "/", Stderr: os.Stderr,
		Env: []string{fmt.Sprintf("GOMEMLIMIT=%d", memoryLimit)}, ExtraFiles: []*os.File{dev, socket, w},
		SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	if info, err := os.Stat("/proc/self/exe"); err == nil && info.Mode().Perm()&1 != 0 { // others may run it
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
		cmd.SysProcAttr.AmbientCaps = []uintptr{unix.CAP_NET_ADMIN}
	}
	err = cmd.Start()
	w.Close()
	if err != nil {
		return nil, err
	}
	hasten(cmd.Process.Pid) // connections stand still while it starts
	go cmd.Wait()           // ends with the process
	_ = r.SetReadDeadline(time.Now().Add(startTime))
	why := make([]byte, 1<<10)
	if n, _ := r.Read(why); n > 0 {
		return nil, errors.New(string(why[:n]))
	}
	return m.findUserspace(name)
}

// openTUN opens a TUN device that stays when nobody has it open. A process that was killed may still have it for a moment.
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

// attachTUN opens a TUN device, and makes it where there is none. One that it makes goes when the file is closed.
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

// shorten returns a path of a socket that is never too long, good until done is called.
func shorten(path string) (short string, done func(), err error) {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return "", nil, err
	}
	return fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path)), func() { dir.Close() }, nil
}

func (u *userspace) dial() (net.Conn, error) {
	short, done, err := shorten(u.socket)
	if err != nil {
		return nil, err
	}
	defer done()
	return net.Dial("unix", short)
}

func (u *userspace) isDead() bool {
	select {
	case <-u.dead:
		return true
	default:
		return false
	}
}

// isBounded reports whether it is known if the process has a cgroup.
func (u *userspace) isBounded() bool {
	select {
	case <-u.bounded:
		return true
	default:
		return false
	}
}

// await returns when the process has ended, after endTime at the latest.
func (u *userspace) await() {
	select {
	case <-u.dead:
	case <-time.After(endTime):
	}
}

// close leaves the process to itself.
func (u *userspace) close() { u.held.Close() }

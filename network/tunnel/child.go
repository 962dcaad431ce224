package tunnel

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/signal"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"
	wireguard "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"

	"warden/internal/sandbox"
)

// This file has the code that runs in the process of a device. The arguments of the process are the
// device's name, MTU and UDP port.

// The process inherits these file descriptors.
const (
	deviceFD = 3 // an open TUN device
	socketFD = 4 // the socket on which it receives its configuration
)

const (
	// memoryLimit is the process's soft memory limit in bytes. A lower limit slows it down. Without
	// a limit, it uses several times as much memory for the same speed.
	memoryLimit = 96 << 20
	// memorySpare is the minimum headroom of the soft limit above live memory, which reaches 380 MB
	// with 10,000 peers.
	memorySpare = 48 << 20
)

var (
	thisChild child
	program   = &sandbox.Program{Kind: sandbox.Tunnel, Prepare: thisChild.prepare, Serve: thisChild.serve}
)

// Main runs the process of a device if args ask for one. In this case it does not return. A program
// that makes tunnels has to call Main first.
func Main(args []string) (handled bool) { return program.Main(args) }

// child runs wireguard-go on one device.
type child struct {
	listener net.Listener
	packets  *packets
	bind     steadyBind
	device   *wireguard.Device
	// lastError is what wireguard-go has last logged since the previous probe. The process has no
	// log file, with which it could fill the disk.
	lastError atomic.Pointer[string]
}

// prepare opens the UDP sockets, whose large buffers need CAP_NET_ADMIN. It runs as root, but
// wireguard-go reads no packet until serve calls budget.begin.
func (c *child) prepare() error {
	hasten(0) // connections stall until the process has started
	signal.Ignore(unix.SIGHUP, unix.SIGINT, unix.SIGPIPE)
	var name string
	var mtu, port uint16
	if _, err := fmt.Sscan(strings.Join(os.Args[2:], " "), &name, &mtu, &port); err != nil {
		return fmt.Errorf("reading the arguments: %w", err)
	}
	// Listen again, so that SO_PEERCRED reports this process to clients instead of its parent.
	err := unix.Listen(socketFD, unix.SOMAXCONN)
	if err == nil {
		c.listener, err = net.FileListener(os.NewFile(socketFD, "socket"))
	}
	if err != nil {
		return fmt.Errorf("opening the inherited socket: %w", err)
	}
	// With a monitored device, wireguard-go would close its sockets when the device goes down, and
	// could not open them again.
	dev, _, err := tun.CreateUnmonitoredTUNFromFD(deviceFD)
	if err != nil {
		return fmt.Errorf("opening the inherited device %s: %w", name, err)
	}
	c.packets = &packets{Device: dev, hasMore: func() bool { return isReadable(deviceFD) }, budget: newBudget(),
		events: make(chan tun.Event, 1)}
	c.packets.setMTU(int(mtu))
	c.bind = newBind(c.packets.budget, port)
	c.device = wireguard.NewDevice(c.packets, c.bind, &wireguard.Logger{Verbosef: wireguard.DiscardLogf,
		Errorf: func(format string, args ...any) { c.lastError.Store(new(fmt.Sprintf(format, args...))) }})
	return explainPort(c.device.Up(), uint32(port))
}

// serve carries packets until the device is deleted. Requests arrive at the listener instead of the
// link, because the parent's successors need to reach the process too.
func (c *child) serve(*sandbox.Link) error {
	c.packets.budget.begin(c.device)
	// Wait until wireguard-go has allocated its buffers and reads its sockets. Otherwise its
	// handshakes would collide with handshakes from peers that are queued in the socket.
	c.bind.unread.Wait()
	go func() { // ends with the process
		for {
			conn, err := c.listener.Accept()
			if err != nil {
				return // the next probe fails
			}
			go c.answer(conn) // ends with the connection
		}
	}()
	<-c.device.Wait()
	return nil
}

// answer serves a probe itself, and passes any other request to wireguard-go.
func (c *child) answer(conn net.Conn) {
	defer conn.Close()
	request := bufio.NewReader(conn)
	if first, _ := request.Peek(len(probeKey)); string(first) != probeKey {
		c.device.IpcHandle(peeked{conn, request})
		limitMemory()
		return
	}
	var mtu int
	// The empty change takes the lock of wireguard-go's configuration, so a deadlock there shows.
	if _, err := fmt.Fscanf(request, probeKey+"%d", &mtu); err != nil || c.device.IpcSet("") != nil {
		return
	}
	c.packets.setMTU(mtu)
	if text := c.lastError.Swap(nil); text != nil {
		fmt.Fprintf(conn, "error=%s\n", sandbox.Text([]byte(*text)))
	}
	fmt.Fprint(conn, "errno=0\n\n")
}

// peeked is a connection whose first bytes are in a buffer.
type peeked struct {
	net.Conn
	buffer *bufio.Reader
}

func (p peeked) Read(b []byte) (int, error) { return p.buffer.Read(b) }

// limitMemory adjusts the soft memory limit to the memory that the current peers need. Close to its
// limit, a Go program spends most of its time collecting garbage.
func limitMemory() {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"}, {Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	// taken is the live heap, plus stacks and the runtime's own memory.
	taken := int64(samples[0].Value.Uint64() + samples[1].Value.Uint64())
	for _, s := range samples[2:] {
		taken -= int64(s.Value.Uint64())
	}
	debug.SetMemoryLimit(max(memoryLimit, taken+memorySpare))
}

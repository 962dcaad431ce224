package daemon

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"path"
	"strconv"
	"sync"
	"syscall"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/running/hosttasks"
	"warden/internal/tcpport"
	"warden/metrics"
)

// ports keeps the daemon's TCP ports from services: from published ports, and from tasks on the
// host network. Safe for concurrent use.
type ports struct {
	env
	blocked outcome  // why a new manager could not open its port
	killed  sync.Map // why the daemon has killed a task, by task ID
}

// reserver is a Network that keeps published ports off the daemon's own ports.
type reserver interface {
	Reserve(ctx context.Context, ports []*api.HostPort) error
}

// managerAddresses returns the addresses on which the daemon listens while it is a manager.
func (p *ports) managerAddresses() []string {
	if p.cfg.DockerListen == "" {
		return []string{p.addresses.listen()}
	}
	return []string{p.addresses.listen(), p.cfg.DockerListen}
}

// portsOf returns the ports of addresses in the form HOST:PORT. It skips an address without a fixed
// port.
func portsOf(addresses []string) (ports []uint32) {
	for _, address := range addresses {
		_, name, _ := net.SplitHostPort(address)
		if port, err := net.LookupPort("tcp", name); err == nil && port > 0 {
			ports = append(ports, uint32(port))
		}
	}
	return ports
}

// reserve tells the network process on which ports a node of this role listens.
func (p *ports) reserve(ctx context.Context, n Network, role string) {
	network, ok := n.(reserver)
	if !ok {
		return
	}
	scraped, _, _ := metrics.Purpose.Address(p.cfg.Metrics)
	listed, _, _ := lists.Address(p.cfg.CRL)
	addresses := []string{scraped, listed}
	if role == ca.RoleManager {
		addresses = append(addresses, p.managerAddresses()...)
	}
	var own []*api.HostPort
	for _, port := range portsOf(addresses) {
		own = append(own, &api.HostPort{Protocol: api.Protocol_PROTOCOL_TCP, Port: port})
	}
	if err := network.Reserve(ctx, own); err != nil && ctx.Err() == nil {
		p.logger.Error("failed to keep published ports off the daemon's own ports", "error", err)
	}
}

// takeTime is how long the daemon waits for the tasks on its port to end.
const takeTime = 5 * time.Second

// takeFromTasks kills this node's tasks on the host network that keep the daemon from opening an
// address. Without the daemon, nobody could stop these tasks, and the daemon would never start.
func (p *ports) takeFromTasks(address string) {
	at, err := net.ResolveTCPAddr("tcp", address)
	if err != nil || p.cfg.isRootless() || !isInUse(at) {
		return
	}
	ip, ok := netip.AddrFromSlice(at.IP)
	if !ok {
		ip = netip.IPv4Unspecified()
	}
	killed := false
	for t := range hosttasks.At(netip.AddrPortFrom(ip, uint16(at.Port))) {
		if !p.dir.hasTask(t.ID) {
			continue // the task of another daemon counts as a program of the host
		}
		p.logger.Warn("killing a task on the host network, because it has the daemon's port", "address", address, "task_id", t.ID)
		p.killed.Store(t.ID, "the node killed the task, because Warden itself needs port "+strconv.Itoa(at.Port)+"/tcp")
		if err := t.Kill(); err != nil {
			p.killed.Delete(t.ID)
			p.logger.Warn("failed to kill the task", "task_id", t.ID, "error", err)
			continue
		}
		killed = true
	}
	for end := time.Now().Add(takeTime); killed && isInUse(at) && time.Now().Before(end); {
		warden.Sleep(context.Background(), 20*time.Millisecond)
	}
}

// hasTask reports whether one of this node's executors has a folder for the task.
func (s stateDir) hasTask(id string) bool {
	return warden.ValidID(id) && (s.has(path.Join(tasksDir, id)) || s.has(path.Join(tasksDir, "docker", id)))
}

// whyKilled implements agent.Config.Killed.
func (p *ports) whyKilled(taskID string) string {
	why, _ := p.killed.LoadAndDelete(taskID)
	text, _ := why.(string)
	return text
}

func isInUse(at *net.TCPAddr) bool {
	l, err := tcpport.Listen(at.String())
	if err == nil {
		l.Close()
	}
	return errors.Is(err, syscall.EADDRINUSE)
}

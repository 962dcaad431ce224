package daemon

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"path"
	"strconv"
	"syscall"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/running/hosttasks"
	"warden/metrics"
)

// This file keeps the daemon's TCP ports from services: from published ports, and from tasks on the
// host network.

// reserver is a Network that keeps published ports off the daemon's own ports.
type reserver interface {
	Reserve(ctx context.Context, ports []*api.HostPort) error
}

// managerAddresses returns the addresses on which the daemon listens while it is a manager.
func (d *Daemon) managerAddresses() []string {
	if d.cfg.DockerListen == "" {
		return []string{d.addresses.listen()}
	}
	return []string{d.addresses.listen(), d.cfg.DockerListen}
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

// reservePorts tells the network process on which ports a node of this role listens. The caller
// holds d.op, unless the socket is not served yet.
func (d *Daemon) reservePorts(role string) {
	network, ok := d.network.(reserver)
	if !ok {
		return
	}
	scraped, _, _ := metrics.Purpose.Address(d.cfg.Metrics)
	listed, _, _ := lists.Address(d.cfg.CRL)
	addresses := []string{scraped, listed}
	if role == ca.RoleManager {
		addresses = append(addresses, d.managerAddresses()...)
	}
	var ports []*api.HostPort
	for _, port := range portsOf(addresses) {
		ports = append(ports, &api.HostPort{Protocol: api.Protocol_PROTOCOL_TCP, Port: port})
	}
	if err := network.Reserve(d.ctx, ports); err != nil && d.ctx.Err() == nil {
		d.logger.Error("failed to keep published ports off the daemon's own ports", "error", err)
	}
}

// takeTime is how long the daemon waits for the tasks on its port to end.
const takeTime = 5 * time.Second

// takeFromTasks kills this node's tasks on the host network that keep the daemon from opening an
// address. Without the daemon, nobody could stop these tasks, and the daemon would never start.
func (d *Daemon) takeFromTasks(address string) {
	at, err := net.ResolveTCPAddr("tcp", address)
	if err != nil || !isInUse(at) {
		return
	}
	ip, ok := netip.AddrFromSlice(at.IP)
	if !ok {
		ip = netip.IPv4Unspecified()
	}
	killed := false
	for t := range hosttasks.At(netip.AddrPortFrom(ip, uint16(at.Port))) {
		if !d.dir.hasTask(t.ID) {
			continue // the task of another daemon counts as a program of the host
		}
		d.logger.Warn("killing a task on the host network, because it has the daemon's port", "address", address, "task_id", t.ID)
		d.killed.Store(t.ID, "the node killed the task, because Warden itself needs port "+strconv.Itoa(at.Port)+"/tcp")
		if err := t.Kill(); err != nil {
			d.killed.Delete(t.ID)
			d.logger.Warn("failed to kill the task", "task_id", t.ID, "error", err)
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
func (d *Daemon) whyKilled(taskID string) string {
	why, _ := d.killed.LoadAndDelete(taskID)
	text, _ := why.(string)
	return text
}

func isInUse(at *net.TCPAddr) bool {
	// A child that was forked meanwhile would keep the listener open until its exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	l, err := net.ListenTCP("tcp", at)
	if err == nil {
		l.Close()
	}
	return errors.Is(err, syscall.EADDRINUSE)
}

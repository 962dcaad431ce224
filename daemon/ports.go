package daemon

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/hosttasks"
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

// takeFromTasks kills the processes of tasks on the host network that keep the daemon from opening
// an address. Without the daemon, nobody could stop these tasks, and the daemon would never start.
func (d *Daemon) takeFromTasks(address string) {
	for _, port := range portsOf([]string{address}) {
		for end, found := time.Now().Add(takeTime), false; time.Now().Before(end); warden.Sleep(context.Background(), 20*time.Millisecond) {
			for p := range hosttasks.At(uint16(port)) {
				if !isInUse(address) {
					return
				}
				found = true
				d.logger.Warn("killing a task on the host network, because it has the daemon's port", "address", address, "pid", p.PID)
				if err := p.Kill(); err != nil {
					d.logger.Warn("failed to kill the task", "pid", p.PID, "error", err)
				}
			}
			// A process closes its port some time after it has left /proc.
			if !found || !isInUse(address) {
				return
			}
		}
	}
}

func isInUse(address string) bool {
	l, err := net.Listen("tcp", address)
	if err == nil {
		l.Close()
	}
	return errors.Is(err, syscall.EADDRINUSE)
}

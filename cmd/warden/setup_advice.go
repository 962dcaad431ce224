package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/advertise"
	"warden/api"
	"warden/ca"
	"warden/cmd/warden/internal/convert"
	"warden/cmd/warden/internal/hostsetup"
	"warden/internal/shellword"
	"warden/metrics"
	"warden/network/rules"
)

// adviceTime is how long a firewall or a manager may take to answer a question.
const adviceTime = 10 * time.Second

func (s *setup) adviseFirewall(ctx context.Context) {
	portOf := func(address string) string { _, port, _ := net.SplitHostPort(address); return plain(port) }
	var ports hostsetup.Ports
	have, isKnown := s.inForce(), true
	if s.role != ca.RoleWorker {
		ports.Manager = portOf(s.daemon.GetAddress())
		if address, _ := dockerAddress(have[hostsetup.DockerListen], ""); address != "" {
			ports.Prometheus = append(ports.Prometheus, portOf(address))
		}
	}
	if address, exposed, _ := metrics.Purpose.Address(have[hostsetup.Metrics]); exposed {
		ports.Prometheus = append(ports.Prometheus, portOf(address))
	}
	if !isRootless(s.dir) {
		ports.DataPath, isKnown = s.dataPath(ctx)
	}
	ports.Devices, ports.IsIPv6 = s.arrival(have)
	survey := hostsetup.Survey{Ports: ports, Ask: func(args ...string) (string, error) { return askFirewall(ctx, args) }}
	survey.Look(hostsetup.Inputs())
	fmt.Fprint(s.cmd.OutOrStdout(), survey.Advice())
	if !isKnown {
		s.say("If the cluster has another --data-path-port, open that UDP port and the next one instead.")
	}
}

// askFirewall runs a firewall's program, and returns its output.
func askFirewall(ctx context.Context, args []string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, adviceTime)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env, cmd.WaitDelay = append(os.Environ(), "LC_ALL=C", "LANGUAGE=C"), time.Second
	out, err := cmd.Output()
	switch exit, hasRun := errors.AsType[*exec.ExitError](err); {
	case err == nil:
		return string(out), nil
	case errors.Is(err, exec.ErrNotFound):
		return "", fmt.Errorf("%s is not installed", args[0])
	case ctx.Err() != nil:
		return "", fmt.Errorf("%s did not answer", args[0])
	case hasRun && len(exit.Stderr) > 0:
		reason, _, _ := strings.Cut(string(exit.Stderr), "\n")
		err = fmt.Errorf("%.200q", reason)
	}
	return "", fmt.Errorf("%s failed: %w", args[0], err)
}

// arrival returns the devices at which nodes and Prometheus call this host, and whether Prometheus
// uses IPv6. If the host's address is unknown, any device that leads outside may get the calls.
func (s *setup) arrival(have convert.Settings) (devices []string, isIPv6 bool) {
	host, _ := thisHost()
	own, _ := s.ownAddress(host, have)
	scraped := own
	if at, err := netip.ParseAddrPort(have[hostsetup.Metrics]); err == nil && at.Addr().IsGlobalUnicast() {
		scraped = at.Addr()
	}
	for _, i := range host.Interfaces {
		mayBeOwn := !own.IsValid() && i.Reach != advertise.Inward && slices.ContainsFunc(i.Addrs, netip.Addr.IsGlobalUnicast)
		if mayBeOwn || slices.Contains(i.Addrs, own) || slices.Contains(i.Addrs, scraped) {
			devices = append(devices, i.Name)
		}
	}
	return devices, scraped.Is6()
}

// dataPath returns the cluster's UDP ports, or the default if neither the text of the token nor a
// manager on this host names them.
func (s *setup) dataPath(ctx context.Context) (path api.DataPath, isKnown bool) {
	path = api.DataPathOf(0)
	if s.ticket != nil && s.ticket.Role != "" {
		path, isKnown = cmp.Or(s.ticket.DataPath, path), true
	}
	ctx, cancel := context.WithTimeout(ctx, adviceTime)
	defer cancel()
	_ = s.connect(func(conn *grpc.ClientConn) error {
		reply, err := api.NewControlClient(conn).List(ctx, &api.ListRequest{Kind: api.Kind_KIND_CLUSTER})
		for _, o := range reply.GetObjects() {
			path, isKnown = api.DataPathOf(o.GetCluster().GetDataPathPort()), true
		}
		return err
	})
	return path, isKnown
}

// adviseIPv6 tells the operator of a host with only IPv6 to allow IPv6 in its zone. It does so even
// if the zone allows IPv6 already, because a node cannot ask for that setting.
func (s *setup) adviseIPv6() {
	host, _ := thisHost()
	families, _ := rules.HostFamilies()
	if s.role == ca.RoleManager || !hostsetup.NeedsIPv6(host, families) {
		return
	}
	zone := cmp.Or(s.joined, warden.DefaultZone)
	if s.member != nil {
		zone = s.zone()
	}
	s.say("This host reaches the outside only over IPv6, so its tasks need a zone that allows IPv6. "+
		"The zone's published ports then answer IPv6 clients on all its nodes. If the zone does not allow IPv6 yet, run on a manager:\n"+
		"    wardenctl zone update --ipv6 allow %s", plain(zone))
}

func (s *setup) adviseInit() {
	command := "wardenctl swarm init --production"
	if s.role == roleServer {
		command += " --availability active"
	}
	if s.request.Advertise != "" {
		command += " --advertise-addr " + shellword.Quote(s.request.Advertise)
	}
	s.say("To create the cluster, run:\n    %s", command)
}

package main

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"google.golang.org/grpc"

	"warden/advertise"
	"warden/api"
	"warden/ca"
	"warden/cmd/warden/internal/convert"
	"warden/cmd/warden/internal/hostsetup"
	"warden/daemon"
	"warden/guard"
	"warden/internal/clients/advertised"
	"warden/internal/shellword"
)

// differ warns of a difference between the host and the command line, and names the remedy. A
// difference is no error, because a script may run again after an admin has changed the node.
func (s *setup) differ(what, remedy string) {
	s.differs = true
	s.warn(what + ". To change that, " + remedy)
}

// compareMember names the differences of a host that had already joined.
func (s *setup) compareMember(ctx context.Context) {
	s.compareTicket()
	s.compareGuard(ctx)
	if name := s.daemon.GetHostname(); s.hostname != "" && name != s.hostname {
		s.differ(fmt.Sprintf("this node is called %q, not %q", name, s.hostname), setVariable(hostsetup.Hostname, s.hostname))
	}
	// An admin drains a node for maintenance, so that is no difference.
	if s.role == roleServer && s.isDrained(ctx) {
		s.warn("this server is drained, so it takes no tasks. To let it take the tasks of its zone, run `wardenctl node update " +
			"--availability active " + plain(s.member.NodeID) + "`. A task that escapes there gets every key")
	}
}

func setVariable(name, value string) string {
	return "set " + name + "=" + value + " in " + convert.SettingsFile + ", and run `systemctl restart warden`"
}

// zone returns the member's zone. A locked daemon reports no zone, so the certificate is read.
func (s *setup) zone() string {
	chain, err := ca.ParseChain(s.member.Chain)
	if err != nil {
		return s.daemon.GetZone()
	}
	leaf, _ := ca.Read(chain[0])
	return leaf.Zone
}

func (s *setup) compareTicket() {
	t, id, zone := s.ticket, plain(s.member.NodeID), plain(s.zone())
	if t == nil {
		return
	}
	if t.Role != "" && t.Role != s.nodeRole() {
		s.differ("the token is for a "+t.Role+", but this node is a "+s.nodeRole(), "run `"+roleCommand(s.nodeRole(), id)+"` on a manager")
	}
	otherZone := "the token is for zone " + t.Zone + ", but this node is in zone " + zone
	switch {
	case t.Zone == zone:
	case t.Zone == "":
		s.warn("a bare token does not show its zone, so check that this node belongs in zone " + zone)
	case t.Guarded || s.member.Guarded:
		s.differ(otherZone, "use a fresh host, because no node moves into or out of a guarded zone")
	default:
		s.differ(otherZone, "run `wardenctl node update --zone "+t.Zone+" "+id+"` on a manager. "+
			"That moves this node's tasks away, and wipes their secrets, logs and files")
	}
}

func (s *setup) compareGuard(ctx context.Context) {
	have := s.daemon.GetGuard()
	if s.guard.pin == "" || have == nil {
		return
	}
	want, _ := guard.ParsePin(s.guard.pin) // checkMember has parsed it.
	if pin := guard.HashOf(have.GetPin()); pin != want {
		s.differ("this host has the pin "+pin.Short()+", not "+want.Short(),
			"check with a signer that your pin is the newer one, and run `wardenctl swarm guard "+want.String()+"`")
	}
	settings, _ := s.readGuard(ctx) // The admin may delete the file after the join.
	defer clear(settings.GetKeys())
	keys, err := guard.ParseKeys(settings.GetKeys())
	// A locked worker cannot read its zone keys.
	if err != nil || s.daemon.GetState() == daemon.StateLocked {
		return
	}
	if newest := guard.KeyID(keys.Public()); !slices.Contains(have.GetKeyIds(), newest) {
		s.differ("this host lacks the zone key "+newest, "run `wardenctl swarm guard --key "+shellword.Quote(s.guard.keyFile)+"`")
	}
}

func (s *setup) isDrained(ctx context.Context) (drained bool) {
	ctx, cancel := context.WithTimeout(ctx, adviceTime)
	defer cancel()
	_ = s.connect(func(conn *grpc.ClientConn) error {
		request := &api.ListRequest{Kind: api.Kind_KIND_NODE, References: []string{s.member.NodeID}, Local: true}
		reply, err := api.NewControlClient(conn).List(ctx, request)
		for _, o := range reply.GetObjects() {
			drained = o.GetNode().GetAvailability() == api.Availability_AVAILABILITY_DRAIN
		}
		return err
	})
	return drained
}

// compareAddress names the places in which the host uses another address than --advertise-addr.
func (s *setup) compareAddress(ctx context.Context) error {
	asked := s.request.Advertise
	if asked == "" {
		return nil
	}
	host, err := thisHost()
	if err != nil {
		return err
	}
	want := hostsetup.Resolve(host, asked)
	// The admin may have chosen another address for metrics, so that alone is no difference.
	metrics, _ := netip.ParseAddrPort(s.inForce()[hostsetup.Metrics])
	if at := metrics.Addr(); host.Has(want) && host.Has(at) && !at.IsLoopback() && at != want {
		s.warn(fmt.Sprintf("this host serves metrics at %s, not at %s. To change that, %s", at, want,
			setVariable(hostsetup.Metrics, netip.AddrPortFrom(want, metrics.Port()).String())))
	}
	if s.role == ca.RoleWorker {
		s.compareWorker(host, want, metrics.Addr())
		return nil
	}
	for _, m := range s.readManagers(ctx).GetManagers() {
		if m.GetNodeId() != s.daemon.GetNodeId() {
			continue
		}
		what, remedy, err := advertised.Compare(host.Interfaces, asked, m.GetAddress())
		if what != "" {
			s.differ(what, remedy)
		}
		return err
	}
	return nil
}

// compareWorker warns if nodes reach a worker at another address than want. Nodes use the address
// from which the worker calls the managers. --advertise-addr chooses only the address of metrics.
func (s *setup) compareWorker(host advertise.Host, want, metrics netip.Addr) {
	source, err := hostsetup.OwnAddress(host, nil, s.managers())
	mayBeNAT := !host.Has(want) && !want.IsPrivate()
	if err != nil || mayBeNAT || want == source || want == metrics {
		return
	}
	s.differ(fmt.Sprintf("other nodes reach this worker at %s, not at %s", source, want),
		"give this host a route to the managers from that address, and run `systemctl restart warden`")
}

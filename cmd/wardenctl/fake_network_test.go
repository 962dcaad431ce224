package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/internal/clients/browse"
)

func (f *fake) CreateNetwork(_ context.Context, r *api.CreateNetworkRequest) (*api.ChangeReply, error) {
	mtu, _ := api.ParseMTU(r.GetOptions()[api.MTUOption])
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := warden.CheckNameAnyCase("network", r.GetName()); err != nil {
		return nil, api.Error(err)
	}
	id := f.newID("n")
	f.add(&api.Object{Of: &api.Object_Network{Network: &api.Network{Id: id, Meta: clitest.Meta(time.Now().UnixNano()), Name: r.GetName(),
		Labels: r.GetLabels(), Zones: r.GetZones(),
		Internal: r.GetInternal(), Subnet: r.GetSubnet(), Attachable: r.GetAttachable(), Mtu: mtu}}})
	f.add(&api.Object{Of: &api.Object_AddressBlock{AddressBlock: &api.AddressBlock{Id: id, Prefix: "10.200.0.0/26", NetworkId: id}}})
	return f.change(id), nil
}

func (f *fake) RemoveNetwork(_ context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return f.remove(api.Kind_KIND_NETWORK, r.GetReference())
}

func (f *fake) RotateTunnelKeys(context.Context, *api.RotateTunnelKeysRequest) (*api.ChangeReply, error) {
	return f.change("cluster"), nil
}

func (f *fake) UpdateZone(_ context.Context, r *api.UpdateZoneRequest) (*api.ChangeReply, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	i, err := f.find(api.Kind_KIND_ZONE, r.GetReference())
	if err != nil {
		return nil, err
	}
	z := api.Clone(f.objects[i].GetZone())
	if r.HostNetworkForbidden != nil {
		z.HostNetworkForbidden = r.GetHostNetworkForbidden()
	}
	z.HostPorts = slices.DeleteFunc(z.HostPorts, func(p *api.HostPort) bool {
		return slices.ContainsFunc(r.GetHostPortsRemove(), func(q *api.HostPort) bool { return p.Text() == q.Text() })
	})
	z.HostPorts = append(z.HostPorts, r.GetHostPortsAdd()...)
	p := z.GetTaskPolicy()
	if p == nil {
		p = &api.TaskPolicy{}
	}
	if r.GetConfinement() != 0 {
		p.Confinement = r.GetConfinement()
	}
	p.CapabilityAdd, p.CapabilityDrop = append(p.CapabilityAdd, r.GetCapabilityAdd()...), append(p.CapabilityDrop, r.GetCapabilityDrop()...)
	p.Images = slices.DeleteFunc(append(p.Images, r.GetImagesAdd()...), func(image string) bool {
		return slices.Contains(r.GetImagesRemove(), image)
	})
	if r.SetuidAllowed != nil {
		p.SetuidAllowed = r.GetSetuidAllowed()
	}
	if r.ReadApi != nil {
		p.ReadApi = r.GetReadApi()
	}
	z.TaskPolicy = p
	if r.OfflineLimitNs != nil {
		z.OfflineLimitNs = r.GetOfflineLimitNs()
	}
	f.objects[i] = &api.Object{Of: &api.Object_Zone{Zone: z}}
	return f.change(z.GetId()), nil
}

// networkUses says which services are in the networks of a reply. Their virtual IPs are invented.
func (f *fake) networkUses(reply *api.ListReply) (uses []*api.NetworkUse) {
	for _, n := range browse.Pick(reply, (*api.Object).GetNetwork) {
		use := &api.NetworkUse{NetworkId: n.GetId()}
		for _, o := range f.objects {
			for _, a := range o.GetService().GetSpec().GetTask().GetNetwork().GetNetworks() {
				if a.GetNetworkName() == n.GetName() {
					use.Services = append(use.Services, &api.NetworkMember{ServiceId: o.GetService().GetId(),
						ServiceName: o.GetService().GetSpec().GetName(), VirtualIp: "10.200.0.2", Aliases: a.GetAliases()})
				}
			}
		}
		uses = append(uses, use)
	}
	return uses
}

// DiagnoseNetwork finds something wrong with each service whose name begins with "lost".
func (f *fake) DiagnoseNetwork(_ context.Context, r *api.DiagnoseNetworkRequest) (*api.DiagnoseNetworkReply, error) {
	reply := &api.DiagnoseNetworkReply{Nodes: 1}
	for _, name := range r.GetServices() {
		if strings.HasPrefix(name, "lost") {
			reply.Findings = append(reply.Findings,
				&api.NodeFinding{Finding: &api.NetworkFinding{Class: "no-task", Text: "service " + name + " has no ready task",
					Hint: "see `wardenctl service ps " + name + "`"}},
				&api.NodeFinding{NodeId: "w1bbbbbbbbbbbbbbbbbbbbbbb", Hostname: "w1\x1b[31m",
					Finding: &api.NetworkFinding{Class: "firewall", Text: "the host's firewall drops UDP port 51820"}})
		}
	}
	return reply, nil
}

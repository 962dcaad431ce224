package network

import (
	"context"
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"warden/test/bed"
)

const (
	image       = "127.0.0.1:5999/warden-bench-load:1"
	swarmPrefix = "10.88." // of the overlay network's addresses
)

// dockerSwarm is Docker Swarm on two hosts. It is used without virtual IPs and without the routing
// mesh, since these need a kernel with IPVS.
type dockerSwarm struct {
	manager, worker *bed.Host
	api             *client.Client // of the manager
	// the image's ID by role: by its name, engines would ask a registry first
	images map[string]string
}

// newSwarm skips the benchmark where no Docker Engine can be started.
func newSwarm(b *testing.B, all *bed.Bed, equip func(...*bed.Host)) *dockerSwarm {
	b.Helper()
	bed.NeedEngine(b)
	engine := bed.WithEngine("--live-restore=false") // which a swarm does not allow
	s := &dockerSwarm{manager: all.Host("s1", engine), worker: all.Host("s2", engine), images: map[string]string{}}
	equip(s.manager, s.worker)
	connect := func(h *bed.Host, role string) *client.Client {
		h.StartEngine()
		h.Import(image, filepath.Join(all.Dir, "load"))
		c, err := client.New(client.WithHost(h.EngineHost()))
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { c.Close() })
		found, err := c.ImageInspect(b.Context(), image)
		if err != nil {
			b.Fatal(err)
		}
		s.images[role] = found.ID
		return c
	}
	s.api = connect(s.manager, "manager")
	worker := connect(s.worker, "worker")
	ctx, cancel := context.WithTimeout(b.Context(), limit)
	defer cancel()
	_, err := s.api.SwarmInit(ctx, client.SwarmInitOptions{ListenAddr: s.manager.IP + ":2377", AdvertiseAddr: s.manager.IP})
	if err != nil {
		b.Fatalf("making a swarm: %v", err)
	}
	about, err := s.api.SwarmInspect(ctx, client.SwarmInspectOptions{})
	if err == nil {
		_, err = worker.SwarmJoin(ctx, client.SwarmJoinOptions{ListenAddr: s.worker.IP + ":2377", AdvertiseAddr: s.worker.IP,
			RemoteAddrs: []string{s.manager.IP + ":2377"}, JoinToken: about.Swarm.JoinTokens.Worker})
	}
	if err == nil {
		_, err = s.api.NetworkCreate(ctx, "inner", client.NetworkCreateOptions{Driver: "overlay",
			IPAM: &network.IPAM{Config: []network.IPAMConfig{{Subnet: netip.MustParsePrefix(swarmPrefix + "0.0/24")}}}})
	}
	if err != nil {
		b.Fatalf("making a swarm: %v", err)
	}
	return s
}

// create makes a service of one task on the node with that role. published: the port of that node;
// 0: none.
func (s *dockerSwarm) create(b *testing.B, name, role string, published uint32) {
	b.Helper()
	spec := swarm.ServiceSpec{Annotations: swarm.Annotations{Name: name}, EndpointSpec: &swarm.EndpointSpec{Mode: swarm.ResolutionModeDNSRR}}
	spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: s.images[role], Command: []string{"/load", "serve", port, name}}
	spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.role==" + role}}
	spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "inner"}}
	if published != 0 {
		spec.EndpointSpec.Ports = []swarm.PortConfig{{Protocol: network.TCP, TargetPort: 80, PublishedPort: published, PublishMode: swarm.PortConfigPublishModeHost}}
	}
	ctx, cancel := context.WithTimeout(b.Context(), limit)
	defer cancel()
	if _, err := s.api.ServiceCreate(ctx, client.ServiceCreateOptions{Spec: spec}); err != nil {
		b.Fatalf("creating service %s of Docker Swarm: %v", name, err)
	}
}

// remove removes a service and waits until its task is gone.
func (s *dockerSwarm) remove(b *testing.B, name string) {
	b.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	if _, err := s.api.ServiceRemove(ctx, name, client.ServiceRemoveOptions{}); err != nil {
		b.Fatalf("removing service %s of Docker Swarm: %v", name, err)
	}
	awaitGone(b, name, s.worker)
}

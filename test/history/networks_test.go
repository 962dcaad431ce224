package history

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"warden"
	"warden/api"
)

// A network is to services what a zone is: see zoneModel.

// portModel is who publishes a port of the nodes, by the tag of the service; 0: nobody.
var portModel = model(uint64(0), func(s uint64, c call) (uint64, uint64, warden.Code) {
	switch {
	case c.Verb == "take" && s != 0:
		return s, 0, warden.CodeInUse
	case c.Verb == "take":
		return c.Tag, 0, ""
	case c.Verb == "release" && s != c.Tag:
		return s, 0, warden.CodeNotFound
	case c.Verb == "release":
		return 0, 0, ""
	}
	panic(c.Verb)
})

// portBase is added to the number in the name of a port.
const portBase = 20_000

func publishedBy(port string, tag uint64) string { return fmt.Sprintf("at-%s-%d", port, tag) }

// network makes a call on a network, or on a port.
func (c *client) network(at *member) bool {
	if c.rand.IntN(2) == 0 {
		return c.port(at)
	}
	name := c.networks.pick(c.rand.IntN).name
	switch n := c.rand.IntN(100); {
	case n < 20:
		return c.readNetworks(at)
	case n < 45:
		_, sent := c.record("network/"+name, call{Verb: "create"}, patience, func(ctx context.Context) (uint64, any, error) {
			_, err := at.control.CreateNetwork(ctx, &api.CreateNetworkRequest{Name: name})
			return 0, nil, err
		})
		return sent
	case n < 60:
		_, sent := c.record("network/"+name, call{Verb: "rm"}, patience, func(ctx context.Context) (uint64, any, error) {
			_, err := at.control.RemoveNetwork(ctx, &api.ReferenceRequest{Reference: name})
			return 0, nil, err
		})
		return sent
	case n < 80:
		tag := c.networks.tag(name)
		service := fmt.Sprintf("in-%s-%d", name, tag)
		return c.held("network/"+name, call{Verb: "bind", Tag: tag}, service, func(ctx context.Context) error {
			return c.connected(ctx, at, service, &api.NetworkAttachment{NetworkName: name})
		})
	}
	return c.release("network/"+name, "unbind", at)
}

// port has a service publish a port, mostly while another manager is asked to publish the same one,
// or removes the one that does.
func (c *client) port(at *member) bool {
	name := c.ports.pick(c.rand.IntN).name
	take := func(c *client, at *member) bool {
		tag := c.ports.tag(name)
		service := publishedBy(name, tag)
		return c.held("port/"+name, call{Verb: "take", Tag: tag}, service, func(ctx context.Context) error {
			return c.connected(ctx, at, service, nil, portOf(name))
		})
	}
	switch n := c.rand.IntN(100); {
	case n < 20:
		return c.readPorts(at)
	case n < 60:
		other, elsewhere := c.reader(), c.managers[c.rand.IntN(len(c.managers))]
		var second sync.WaitGroup
		defer second.Wait()
		second.Go(func() { take(other, elsewhere) })
		return take(c, at)
	}
	return c.release("port/"+name, "release", at)
}

func portOf(name string) *api.PortConfig {
	var n uint32
	fmt.Sscanf(name, "port-%d", &n)
	return &api.PortConfig{Protocol: api.Protocol_PROTOCOL_TCP, Target: 80, Published: portBase + n, Mode: api.PublishMode_PUBLISH_INGRESS}
}

// connected makes a service that runs nothing, in the network, if any, and with the ports.
func (c *client) connected(ctx context.Context, at *member, name string, in *api.NetworkAttachment, ports ...*api.PortConfig) error {
	task := &api.TaskSpec{Image: "host", Command: []string{"true"}, Network: &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN}}
	if in != nil {
		task.Network.Networks = []*api.NetworkAttachment{in}
	}
	_, err := at.control.CreateService(ctx, &api.CreateServiceRequest{Spec: &api.ServiceSpec{Name: name, Task: task, Ports: ports}})
	return err
}

// held writes a call down that has a service hold the object. Where it may have been made, it can
// be removed from now on.
func (c *client) held(object string, what call, service string, send func(ctx context.Context) error) bool {
	out, sent := c.record(object, what, patience, func(ctx context.Context) (uint64, any, error) { return 0, nil, send(ctx) })
	if sent && out.Code == "" {
		c.users.add(object, zoneUser{tag: what.Tag, doubt: out.Unknown, remove: func(ctx context.Context, at *member) error {
			_, err := at.control.RemoveService(ctx, &api.ReferenceRequest{Reference: service})
			return err
		}})
	}
	return sent
}

// release removes one of the services that hold the object.
func (c *client) release(object, verb string, at *member) bool {
	users := c.users.of(object)
	if len(users) == 0 {
		return true
	}
	user := users[c.rand.IntN(len(users))]
	out, sent := c.record(object, call{Verb: verb, Tag: user.tag}, patience, func(ctx context.Context) (uint64, any, error) { return 0, nil, user.remove(ctx, at) })
	if sent && !out.Unknown && (out.Code == "" || out.Code == warden.CodeNotFound && !user.doubt) {
		c.users.drop(object, user.tag)
	}
	return sent
}

func (c *client) readNetworks(at *member) bool {
	return readAll(c, at, api.Kind_KIND_NETWORK, "network/", nil, c.networks, func(reply *api.ListReply) map[string]any {
		states := map[string]any{}
		for _, o := range reply.Objects {
			states[o.GetNetwork().GetName()] = zoneState{Declared: true}
		}
		return states
	}, zoneState{})
}

func (c *client) readPorts(at *member) bool {
	return readAll(c, at, api.Kind_KIND_SERVICE, "port/", nil, c.ports, func(reply *api.ListReply) map[string]any {
		states := map[string]any{}
		for _, o := range reply.Objects {
			for _, p := range o.GetService().GetPorts() {
				var tag uint64
				name := fmt.Sprintf("port-%d", p.Published-portBase)
				fmt.Sscan(strings.TrimPrefix(o.GetService().GetSpec().GetName(), publishedBy(name, 0)[:len(publishedBy(name, 0))-1]), &tag)
				states[name] = tag
			}
		}
		return states
	}, uint64(0))
}

// removeNetworks removes what holds networks and ports, and then the networks.
func (c *client) removeNetworks() {
	for _, p := range c.ports.ever() {
		for _, user := range c.users.of("port/" + p.name) {
			c.sure("port/"+p.name, call{Verb: "release", Tag: user.tag}, user.remove, warden.CodeNotFound)
		}
	}
	for _, p := range c.networks.ever() {
		for _, user := range c.users.of("network/" + p.name) {
			c.sure("network/"+p.name, call{Verb: "unbind", Tag: user.tag}, user.remove, warden.CodeNotFound)
		}
		c.sure("network/"+p.name, call{Verb: "rm"}, func(ctx context.Context, at *member) error {
			_, err := at.control.RemoveNetwork(ctx, &api.ReferenceRequest{Reference: p.name})
			return err
		}, warden.CodeNotFound)
	}
}

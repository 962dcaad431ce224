package main

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func TestServicePsSaysWhyIPv6Fails(t *testing.T) {
	t.Parallel()
	dual, plain := storetest.Zone("dual"), storetest.Zone("plain")
	dual.TaskPolicy = &api.TaskPolicy{Ipv6Allowed: true}
	node := storetest.Node("w1", storetest.Token(api.Role_ROLE_WORKER))
	small := &api.Network{Id: warden.NewID(), Name: "small", Mtu: 1200, Zones: []string{"dual", "plain"}}
	objects := []*api.Object{store.Wrap(dual), store.Wrap(plain), store.Wrap(node), store.Wrap(small)}
	http := []*api.HostPort{{Protocol: api.Protocol_PROTOCOL_TCP, Port: 80}}
	inSmall := func(x *api.Task) { x.Spec.Network.Networks = []*api.NetworkAttachment{{NetworkId: small.Id}} }
	cases := []struct {
		name, zone, want string
		change           func(*api.Task)
	}{
		{"both", "dual", "", func(x *api.Task) { x.Status.Ipv6 = &api.TaskIPv6{} }},
		{"old", "dual", "listens on port 80/tcp only over IPv4; make it listen on [::] too", func(x *api.Task) {
			x.Status.Ipv6 = &api.TaskIPv6{Silent: http}
		}},
		{"closed", "dual", "", func(x *api.Task) { x.Status.Silent, x.Status.Ipv6 = http, &api.TaskIPv6{Silent: http} }},
		{"off", "dual", "no IPv6, because the service sets the sysctl net.ipv6.conf.all.disable_ipv6", func(x *api.Task) {
			x.Spec.Container = &api.Container{Sysctls: map[string]string{"net.ipv6.conf.all.disable_ipv6": "1"}}
		}},
		{"narrow", "dual", "no IPv6, because network small has an MTU of 1200", inSmall},
		{"forbidden", "plain", "", inSmall},
	}
	for _, c := range cases {
		s := storetest.Service(c.name, c.zone)
		x := storetest.Placed(storetest.Task(s, 1), node.Id)
		x.Address, x.Spec.Network = "10.192.0.2", &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN}
		x.Status = &api.TaskStatus{State: api.TaskState_TASK_RUNNING, Ready: true}
		c.change(x)
		if s.Spec.Task = x.Spec; x.Reason() != "" {
			t.Errorf("%s: Reason() = %q, which deploys take for a fault", c.name, x.Reason())
		}
		objects = append(objects, store.Wrap(s), store.Wrap(x))
	}
	host := real(t, objects)
	for _, c := range cases {
		var out strings.Builder
		exit := run(t.Context(), []string{"--host", host, "service", "ps", c.name}, strings.NewReader(""), &out, &out)
		if got := out.String(); exit != 0 || !strings.Contains(got, c.want) || strings.Contains(got, "IPv6") != (c.want != "") {
			t.Errorf("service ps %s ends with %d and shows\n%swant %q", c.name, exit, got, c.want)
		}
	}
}

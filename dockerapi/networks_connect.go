package dockerapi

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/moby/moby/api/types/network"

	"warden/api"
	"warden/dockerspec"
)

func connectContainer(r *request) error {
	var posted struct {
		Container      string
		EndpointConfig *network.EndpointSettings
	}
	if err := r.decode(&posted); err != nil {
		return err
	}
	return r.changeNetworks(posted.Container, func(c *container, n shownNetwork, net *api.TaskNetwork, at int) error {
		added, found := dockerspec.ParseEndpoint(n.ID, n.Name, posted.EndpointConfig)
		if at >= 0 {
			return dockerError(http.StatusForbidden, "endpoint with name %s already exists in network %s", c.name(), n.Name)
		}
		net.Networks = append(net.Networks, added)
		return found.Err("connecting container " + c.name() + " to network " + n.Name)
	})
}

func disconnectContainer(r *request) error {
	var posted struct {
		Container string
		Force     bool // It has no effect, because only a container that does not run can leave.
	}
	if err := r.decode(&posted); err != nil {
		return err
	}
	return r.changeNetworks(posted.Container, func(c *container, n shownNetwork, net *api.TaskNetwork, at int) error {
		if at < 0 {
			return dockerError(http.StatusInternalServerError, "container %s is not connected to network %s", c.name(), n.Name)
		}
		net.Networks = slices.Delete(net.Networks, at, at+1)
		return nil
	})
}

// changeNetworks changes the networks of a container that does not run, and answers the request.
// edit gets the network of the request's path, and the index of that network in net, or -1.
func (r *request) changeNetworks(ref string, edit func(c *container, n shownNetwork, net *api.TaskNetwork, at int) error) error {
	// Both are looked up, so that the audit log records an attempt on either.
	n, networkErr := findNetwork(r)
	c, err := r.containerOf(ref)
	if err = cmp.Or(networkErr, err); err != nil {
		return err
	}
	if c.run() == nil {
		return errServiceTask(c, "change the networks of", "use `docker service update --network-add` or `--network-rm`")
	}
	var refusal error
	_, err = r.changeContainer(r.ctx, c, func(c *container, spec *api.ServiceSpec) bool {
		net := cmp.Or(spec.Task.Network, &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN})
		switch {
		case !c.atRest():
			refusal = dockerError(http.StatusConflict, "cannot change the networks of container %s: a task keeps its networks while it runs; "+
				"use `docker stop %[1]s` first", c.name())
		case n.ID == dockerspec.HostNetworkID || net.Mode != api.NetworkMode_NETWORK_MODE_OWN:
			refusal = dockerError(http.StatusBadRequest, "cannot change the networks of container %s: the networks host and none "+
				"cannot be combined with others; remove the container, and run it again with --network", c.name())
		default:
			refusal = edit(c, n, net, slices.IndexFunc(net.Networks, func(a *api.NetworkAttachment) bool { return a.NetworkId == n.ID }))
		}
		// The leader may not yet have marked a container that has just ended.
		spec.Task.Network, spec.Run.Stopped = net, true
		return refusal == nil
	})
	if err = cmp.Or(refusal, err); err != nil {
		return err
	}
	return r.reply(http.StatusOK, nil)
}

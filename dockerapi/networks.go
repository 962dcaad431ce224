package dockerapi

import (
	"errors"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/network"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

var networkRoutes = []route{
	{pattern: "GET /networks", handle: listNetworks, readOnly: true},
	{pattern: "GET /networks/{$}", handle: listNetworks, readOnly: true},
	{pattern: "GET /networks/{id}", handle: inspectNetwork, readOnly: true},
	{pattern: "POST /networks/create", handle: createNetwork},
	{pattern: "DELETE /networks/{id}", handle: removeNetwork, call: api.Control_RemoveNetwork_FullMethodName},
	{pattern: "POST /networks/prune", handle: pruneNetworks},
	{pattern: "POST /networks/{id}/connect", handle: connectContainer, call: api.Control_UpdateService_FullMethodName},
	{pattern: "POST /networks/{id}/disconnect", handle: disconnectContainer, call: api.Control_UpdateService_FullMethodName},
}

func listNetworks(r *request) error {
	wanted, err := r.filters("dangling", "driver", "id", "label", "name", "scope", "type")
	if err != nil {
		return err
	}
	fits, err := networkFilter(r, wanted)
	if err != nil {
		return err
	}
	lines, err := r.all(api.Kind_KIND_NETWORK)
	if err != nil {
		return err
	}
	shown := []shownNetwork{{Network: dockerspec.HostNetwork()}}
	for _, line := range lines {
		shown = append(shown, showNetwork(line.Object.GetNetwork()))
	}
	return r.reply(http.StatusOK, slices.DeleteFunc(shown, func(n shownNetwork) bool { return !fits(n) }))
}

// networkFilter returns a function that reports whether a network matches the filters.
func networkFilter(r *request, wanted filters) (func(shownNetwork) bool, error) {
	for _, kind := range wanted["type"] {
		if kind != "builtin" && kind != "custom" {
			return nil, dockerError(http.StatusBadRequest, "invalid filter: 'type'='%s'", warden.Clip(kind))
		}
	}
	var used map[string]bool
	dangling := false
	if values := wanted["dangling"]; len(values) > 0 {
		var err error
		if dangling, err = strconv.ParseBool(values[0]); err != nil || len(values) > 1 {
			return nil, dockerError(http.StatusBadRequest, `invalid value for filter 'dangling', must be "true" (or "1"), or "false" (or "0")`)
		}
		if used, err = usedNetworks(r); err != nil {
			return nil, err
		}
	}
	id, err := patterns(wanted["id"])
	if err != nil {
		return nil, err
	}
	name, err := patterns(wanted["name"])
	return func(n shownNetwork) bool {
		kind := "custom"
		if n.ID == dockerspec.HostNetworkID {
			kind = "builtin"
		}
		return id(n.ID) && name(n.Name) && wanted.equal("driver", n.Driver) && wanted.equal("scope", n.Scope) && wanted.equal("type", kind) &&
			wanted.engineLabels("label", n.filterLabels) && (used == nil || used[n.ID] != dangling)
	}, err
}

// usedNetworks returns the IDs of the networks that a visible service uses. The host's network
// always counts as used.
func usedNetworks(r *request) (map[string]bool, error) {
	services, err := r.all(api.Kind_KIND_SERVICE)
	used := map[string]bool{dockerspec.HostNetworkID: true}
	for _, line := range services {
		for _, a := range line.Object.GetService().GetSpec().GetTask().GetNetwork().GetNetworks() {
			used[a.NetworkId] = true
		}
	}
	return used, err
}

// findNetwork returns the network that the request's path names.
func findNetwork(r *request) (shownNetwork, error) {
	host := shownNetwork{Network: dockerspec.HostNetwork()}
	line, err := r.find(api.Kind_KIND_NETWORK, r.id())
	// The host's network has no record. Its ID begins with its name, so one test covers both.
	if e, ok := errors.AsType[*exactError](err); r.id() == host.Name && err == nil ||
		ok && e.status == http.StatusNotFound && len(r.id()) >= len(host.Name) && strings.HasPrefix(host.ID, r.id()) {
		return host, nil
	}
	return showNetwork(line.GetObject().GetNetwork()), err
}

func inspectNetwork(r *request) error {
	n, err := findNetwork(r)
	if err != nil {
		return err
	}
	switch scope := r.query("scope"); {
	case scope == "" || scope == n.Scope:
	case scope == "swarm": // Services can join the host's network, so it has both scopes.
		n.Scope = scope
	default:
		return errNotFound(api.Kind_KIND_NETWORK, r.id())
	}
	shown := struct {
		network.Inspect
		zonesField
	}{network.Inspect{Network: n.Network, Containers: map[string]network.EndpointResource{}}, n.zonesField}
	if r.flag("verbose") {
		if shown.Services, err = networkMembers(r, n.ID); err != nil {
			return err
		}
	}
	return r.reply(http.StatusOK, shown)
}

// networkMembers returns the services in a network with their running tasks, by the service's name.
func networkMembers(r *request, id string) (map[string]network.ServiceInfo, error) {
	services, err := r.all(api.Kind_KIND_SERVICE)
	if err != nil {
		return nil, err
	}
	inNetwork := func(t *api.TaskSpec) bool {
		return slices.ContainsFunc(t.GetNetwork().GetNetworks(), func(a *api.NetworkAttachment) bool { return a.NetworkId == id })
	}
	members := map[string]network.ServiceInfo{}
	tasks := &api.BrowseRequest{Kind: api.Kind_KIND_TASK}
	for _, line := range services {
		s := line.Object.GetService()
		if !inNetwork(s.GetSpec().GetTask()) {
			continue
		}
		info := network.ServiceInfo{Ports: []string{}, Tasks: []network.Task{}}
		for _, ip := range s.VirtualIps {
			if ip.NetworkId == id {
				info.VIP, _ = netip.ParseAddr(ip.Address)
			}
		}
		for _, p := range s.Ports {
			info.Ports = append(info.Ports, "Target: "+strconv.Itoa(int(p.Target))+", Publish: "+strconv.Itoa(int(p.Published)))
		}
		members[s.Spec.Name], tasks.Services = info, append(tasks.Services, s.Id)
	}
	if len(members) == 0 {
		return nil, nil
	}
	for line, err := range r.Source.Browse(r.ctx, tasks) {
		if err != nil {
			return nil, err
		}
		if t := line.Object.GetTask(); t.GetStatus().GetState() == api.TaskState_TASK_RUNNING && inNetwork(t.Spec) {
			address, _ := netip.ParseAddr(t.Address)
			info := members[t.ServiceName]
			info.Tasks = append(info.Tasks, network.Task{Name: t.Name() + "." + t.Id, EndpointID: t.Id, EndpointIP: address, Info: map[string]string{"Node": line.Hostname}})
			members[t.ServiceName] = info
		}
	}
	return members, nil
}

func createNetwork(r *request) error {
	var spec struct {
		network.CreateRequest
		CheckDuplicate bool // Older clients send it. Names are always unique.
	}
	if err := r.decode(&spec); err != nil {
		return err
	}
	opt, err := r.options()
	if err != nil {
		return err
	}
	if spec.Name == network.NetworkHost {
		return dockerError(http.StatusForbidden, "operation is not permitted on predefined host network")
	}
	wanted, found := dockerspec.ParseNetwork(&spec.CreateRequest, opt)
	if err := found.Err("creating network " + warden.Clip(spec.Name)); err != nil {
		return err
	}
	reply, err := r.Control.CreateNetwork(r.ctx, wanted)
	if r.taken(api.Kind_KIND_NETWORK, spec.Name, err) {
		return dockerError(http.StatusConflict, "network with name %s already exists", spec.Name)
	} else if err != nil {
		return withZoneHint(err, opt, spec.Labels)
	}
	warnings := slices.Concat(found.Warnings(), reply.Warnings, r.zoneWarnings(opt, "network "+spec.Name, spec.Labels, dockerspec.ZonesLabel))
	return r.reply(http.StatusCreated, network.CreateResponse{ID: reply.Id, Warning: strings.Join(warnings, "\n")})
}

func removeNetwork(r *request) error {
	n, err := findNetwork(r)
	if err != nil {
		return err
	}
	if n.ID == dockerspec.HostNetworkID {
		return dockerError(http.StatusForbidden, "host is a pre-defined network and cannot be removed")
	}
	if _, err := r.Control.RemoveNetwork(r.ctx, &api.ReferenceRequest{Reference: n.ID}); err != nil {
		return namedError(err, n.ID, n.Name)
	}
	return r.reply(http.StatusNoContent, nil)
}

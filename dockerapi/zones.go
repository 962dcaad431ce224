package dockerapi

import (
	"cmp"
	"sync"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/internal/clients/workerzones"
)

// This file shows the zones of objects without adding a label that the client has not posted.

// zonesField is part of the answer about a network, secret or config. Docker's clients ignore it.
// It is absent for a secret or config that is open to all zones.
type zonesField struct {
	WardenZones []string `json:",omitempty"`
}

// shownNetwork is a network as a list shows it.
type shownNetwork struct {
	network.Network
	zonesField
	filterLabels map[string]string
}

func showNetwork(n *api.Network) shownNetwork {
	return shownNetwork{dockerspec.FormatNetwork(n), zonesField{n.GetZones()}, dockerspec.FilterLabels(n)}
}

// ownZone returns the zone of the objects that the request would create without a label.
func (r *request) ownZone() (string, error) {
	opt, err := r.options()
	if err != nil {
		return "", err
	}
	return cmp.Or(opt.Zone, warden.DefaultZone), nil
}

// zoneHider applies dockerspec.HideImpliedZone to an answer, after the filters have seen the label.
type zoneHider struct{ ownZone func() string }

// newZoneHider returns a zoneHider that looks the caller's zone up at most once. The label stays if
// the lookup fails. It also stays in the read-only API.
func newZoneHider(r *request) zoneHider {
	return zoneHider{sync.OnceValue(func() (zone string) {
		if r.Control != nil {
			zone, _ = r.ownZone()
		}
		return zone
	})}
}

func (h zoneHider) inService(shown *swarm.Service, s *api.Service) {
	dockerspec.HideImpliedZone(shown.Spec.Labels, s.GetSpec(), h.ownZone)
	if p := shown.PreviousSpec; p != nil {
		dockerspec.HideImpliedZone(p.Labels, s.GetSpec(), h.ownZone)
	}
}

// inContainer hides the label of a container. A service's task keeps the label, because no client
// has posted that task.
func (h zoneHider) inContainer(labels map[string]string, c dockerspec.Container) {
	if !c.IsTask() {
		dockerspec.HideImpliedZone(labels, c.Service.Spec, h.ownZone)
	}
}

// zoneWarnings returns a warning if a new network or container names no zone in the label and would
// be where no worker is.
func (r *request) zoneWarnings(opt dockerspec.Options, object string, labels map[string]string, label string) []string {
	if opt.Zone != "" || labels[label] != "" {
		return nil
	}
	zones := workerzones.OfLines(r.replica(r.ctx, api.Kind_KIND_NODE))
	if zones == nil {
		return nil
	}
	return []string{zones.Warning(object) + ": create another one with the label " + label + "=" + zones.Choice() +
		", or with DOCKER_CUSTOM_HEADERS=" + zoneHeader + "=" + zones.Choice()}
}

// serviceZoneWarnings says how to move a service that names no zone and has landed in the default
// zone, which has no workers. An update warns too: the header moves no service, and `docker stack
// deploy` prints only the warnings of updates.
func (r *request) serviceZoneWarnings(opt dockerspec.Options, s *api.Service, labels map[string]string) []string {
	if s.Spec.Task.Zone != warden.DefaultZone || opt.Zone == warden.DefaultZone || labels[dockerspec.ZoneLabel] != "" {
		return nil
	}
	zones := workerzones.OfLines(r.replica(r.ctx, api.Kind_KIND_NODE))
	if zones == nil {
		return nil
	}
	warning := "service " + s.Spec.Name + " is in zone " + warden.DefaultZone + ", but " + zones.String()
	var volumes []*api.Volume
	for line, err := range r.replica(r.ctx, api.Kind_KIND_VOLUME) {
		if err != nil {
			return []string{warning}
		}
		volumes = append(volumes, line.GetObject().GetVolume())
	}
	return []string{warning + ": " + cmp.Or(zones.Move(s, volumes), "a move would leave the data of its volumes behind")}
}

package dockerapi

import (
	"cmp"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	engine "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"warden"
	"warden/dockerspec"
	"warden/internal/imageref"
)

// containerFilter holds the filters of one list of containers.
type containerFilter struct {
	wanted        filters
	all           bool  // containers that do not run are listed too
	since, before int64 // bounds of the time of creation, both excluded
	name          func(string) bool
	isTask        func(bool) bool
	ports         map[string][]network.PortRange // for the keys publish and expose
}

// containerWords holds the values of the filters that take only certain words.
var containerWords = map[string][]string{
	"status": {"created", "running", "paused", "restarting", "removing", "exited", "dead"},
	"health": {"starting", "healthy", "unhealthy", "none"},
}

func (r *request) containerFilter(all bool) (*containerFilter, error) {
	wanted, err := r.filters("id", "name", "label", "status", "exited", "health", "is-task", "ancestor", "before", "since", "network", "volume", "publish", "expose", "node")
	if err != nil {
		return nil, err
	}
	f := &containerFilter{wanted: wanted, all: all || len(wanted["status"]) > 0, since: -1, before: math.MaxInt64, ports: map[string][]network.PortRange{}}
	for _, key := range []string{"since", "before"} { // Libraries send these as parameters.
		if ref := r.query(key); ref != "" {
			wanted[key] = append(wanted[key], ref)
		}
	}
	for key, values := range wanted {
		for i, value := range values {
			valid := containerWords[key] == nil || slices.Contains(containerWords[key], value)
			switch key {
			case "exited":
				code, err := strconv.Atoi(value)
				values[i], valid = strconv.Itoa(code), err == nil
			case "publish", "expose":
				ports, err := network.ParsePortRange(value)
				f.ports[key], valid = append(f.ports[key], ports), err == nil
			case "since", "before":
				if len(values) > 1 {
					return nil, dockerError(http.StatusBadRequest, "invalid filter '%s': it takes one container", key)
				}
				c, err := r.containerOf(value)
				if err != nil {
					return nil, err
				}
				if _, created := c.view().Identity(); key == "since" {
					f.since = created
				} else {
					f.before = created
				}
			}
			if !valid {
				return nil, dockerError(http.StatusBadRequest, "invalid filter '%s=%s'", key, warden.Clip(value))
			}
		}
	}
	if f.isTask, err = wanted.boolean("is-task"); err != nil {
		return nil, err
	}
	f.name, err = patterns(wanted["name"])
	return f, err
}

// admits applies the filters that need no summary of the container.
func (f *containerFilter) admits(c dockerspec.Container) bool {
	id, created := c.Identity()
	phase := dockerspec.ContainerPhase(c.Service, c.Task)
	switch w := f.wanted; {
	case !f.all && phase != engine.StateRunning && phase != engine.StateRestarting, created <= f.since, created >= f.before:
	case !w.prefix("id", id), !w.equal("status", string(phase)), !f.isTask(c.IsTask()):
	case len(w["exited"]) > 0 && (phase != engine.StateExited || !w.equal("exited", strconv.Itoa(c.ExitCode()))):
	case !w.node(c.Node.GetId(), c.Node.GetHostname()):
	case len(w["name"]) == 0:
		return true
	default: // A pattern with ^ may begin at any part of /NODE/NAME.
		name := dockerspec.ContainerName(c.Service, c.Task)
		full := "/" + dockerspec.NodeName(c.Node.GetHostname()) + "/" + name
		return f.name(full) || f.name(name) || f.name("/"+name) || f.name(full[1:])
	}
	return false
}

// matches applies the other filters.
func (f *containerFilter) matches(c *engine.Summary) bool {
	some := func(key string, fits func(value string) bool) bool {
		return len(f.wanted[key]) == 0 || slices.ContainsFunc(f.wanted[key], fits)
	}
	hasPort := func(key string, number func(engine.PortSummary) uint16) bool {
		return len(f.ports[key]) == 0 || slices.ContainsFunc(c.Ports, func(p engine.PortSummary) bool {
			return slices.ContainsFunc(f.ports[key], func(want network.PortRange) bool {
				return string(want.Proto()) == p.Type && want.Start() <= number(p) && number(p) <= want.End()
			})
		})
	}
	return f.wanted.engineLabels("label", c.Labels) &&
		f.wanted.equal("health", string(cmp.Or(c.Health, &engine.HealthSummary{Status: engine.NoHealthcheck}).Status)) &&
		some("ancestor", func(image string) bool {
			return image == c.Image || image == c.ImageID || dockerspec.FamiliarImage(image) == dockerspec.FamiliarImage(imageref.Unpinned(c.Image))
		}) &&
		some("volume", func(ref string) bool {
			return slices.ContainsFunc(c.Mounts, func(m engine.MountPoint) bool {
				node, name, _ := strings.Cut(ref, "/")
				return ref == m.Destination || ref == cmp.Or(m.Name, m.Source) || m.Name != "" && name == m.Name && strings.HasPrefix(c.Names[0], "/"+node+"/")
			})
		}) &&
		some("network", func(ref string) bool {
			for name, e := range c.NetworkSettings.Networks {
				if name == ref || len(ref) >= taskPrefixMin && strings.HasPrefix(e.NetworkID, ref) {
					return true
				}
			}
			return false
		}) &&
		hasPort("publish", func(p engine.PortSummary) uint16 { return p.PublicPort }) &&
		hasPort("expose", func(p engine.PortSummary) uint16 { return p.PrivatePort })
}

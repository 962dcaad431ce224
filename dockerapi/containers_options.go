package dockerapi

import (
	"errors"
	"net/http"

	"warden/api"
	"warden/dockerspec"
)

// containerOptions returns what dockerspec needs to parse the create request of a container.
func (r *request) containerOptions() (dockerspec.ContainerOptions, error) {
	opt, err := r.options()
	return dockerspec.ContainerOptions{Options: opt, Platform: r.query("platform"), Find: r.neighbour, Nodes: func() (nodes []*api.Node, err error) {
		lines, err := r.all(api.Kind_KIND_NODE)
		for _, line := range lines {
			nodes = append(nodes, line.GetObject().GetNode())
		}
		return nodes, err
	}}, err
}

// neighbour finds the container that an affinity names. The name of a service stands for all its
// tasks.
func (r *request) neighbour(ref string) (*api.Service, *api.Task, error) {
	c, err := r.containerOf(ref)
	if err == nil {
		return c.service, c.task, nil
	}
	if e, ok := errors.AsType[*exactError](err); !ok || e.status != http.StatusNotFound {
		return nil, nil, err
	}
	line, _ := r.peek(api.Kind_KIND_SERVICE, ref)
	if s := line.GetObject().GetService(); s.GetSpec().GetName() == ref {
		return s, nil, nil
	}
	return nil, nil, nil
}

package dockerapi

import (
	"context"
	"iter"
	"net/http"
	"strings"

	"warden"
	"warden/api"
)

// nounOf returns Docker's word for a kind of record.
func nounOf(kind api.Kind) string { return strings.ToLower(strings.TrimPrefix(kind.String(), "KIND_")) }

// errNotFound returns Docker's error for a ref that names no record.
func errNotFound(kind api.Kind, ref string) error {
	return dockerError(http.StatusNotFound, "%s %s not found", nounOf(kind), warden.Clip(ref))
}

// find returns the record that ref names: by ID, by name, or by a unique prefix of its ID. Its
// errors have Docker's words.
func (r *request) find(kind api.Kind, ref string) (*api.Line, error) {
	return r.findFor(r.purpose(), kind, ref)
}

// peek is like find, but the audit log does not record an attempt if the object is hidden.
func (r *request) peek(kind api.Kind, ref string) (*api.Line, error) {
	return r.findFor(incidental, kind, ref)
}

func (r *request) findFor(purpose *api.Purpose, kind api.Kind, ref string) (*api.Line, error) {
	var found *api.Line
	matches := 0
	if ref != "" {
		for line, err := range r.Source.Browse(r.ctx, &api.BrowseRequest{Kind: kind, Reference: strings.ToValidUTF8(ref, "?"), Purpose: purpose}) {
			if err != nil {
				return nil, err
			}
			found, matches = line, matches+1
		}
	}
	switch matches {
	case 0:
		return nil, errNotFound(kind, ref)
	case 1:
		return found, nil
	}
	return nil, dockerError(http.StatusBadRequest, "%s %s is ambiguous (%d matches found)", nounOf(kind), warden.Clip(ref), matches)
}

// all returns the records of a kind.
func (r *request) all(kind api.Kind) (lines []*api.Line, err error) {
	for line, err := range r.Source.Browse(r.ctx, &api.BrowseRequest{Kind: kind}) {
		if err != nil {
			return nil, err
		}
		lines = append(lines, line)
	}
	return lines, nil
}

// replica yields the records of a kind, or only those of some services. It does not ask the leader.
func (r *request) replica(ctx context.Context, kind api.Kind, services ...string) iter.Seq2[*api.Line, error] {
	return r.Source.Browse(ctx, &api.BrowseRequest{Kind: kind, Services: services, Local: true})
}

// serviceTasks returns the replica's tasks of a service.
func (r *request) serviceTasks(id string) (tasks []*api.Task, err error) {
	for line, err := range r.replica(r.ctx, api.Kind_KIND_TASK, id) {
		if err != nil {
			return nil, err
		}
		tasks = append(tasks, line.GetObject().GetTask())
	}
	return tasks, nil
}

// nodesByID returns the replica's nodes.
func (r *request) nodesByID() (map[string]*api.Node, error) {
	nodes := map[string]*api.Node{}
	for line, err := range r.replica(r.ctx, api.Kind_KIND_NODE) {
		if err != nil {
			return nil, err
		}
		n := line.GetObject().GetNode()
		nodes[n.GetId()] = n
	}
	return nodes, nil
}

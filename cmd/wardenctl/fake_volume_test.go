package main

import (
	"context"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/clitest"
)

func (f *fake) CreateVolume(_ context.Context, r *api.CreateVolumeRequest) (*api.ChangeReply, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	i, err := f.find(api.Kind_KIND_NODE, r.GetNode())
	if err != nil {
		return nil, err
	}
	v := &api.Volume{Name: r.GetName(), NodeId: f.objects[i].GetNode().GetId(), Labels: r.GetLabels(), Meta: clitest.Meta(time.Now().UnixNano())}
	v.Id = v.NodeId + "/" + v.Name
	f.add(&api.Object{Of: &api.Object_Volume{Volume: v}})
	return f.change(v.Id), nil
}

func (f *fake) RemoveVolume(_ context.Context, r *api.RemoveVolumeRequest) (*api.ChangeReply, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := slices.IndexFunc(f.objects, func(o *api.Object) bool { return o.GetVolume() != nil && o.GetVolume().GetName() == r.GetReference() })
	if i < 0 {
		return nil, api.Error(warden.Errorf(warden.CodeNotFound, "looking up the volume", "there is no volume %q", r.GetReference()))
	}
	reply := f.change(f.objects[i].GetVolume().GetId())
	if r.GetForce() {
		reply.Warnings = []string{"its data stays on node " + r.GetNode()}
	}
	f.objects = slices.Delete(f.objects, i, i+1)
	return reply, nil
}

// volumeLines returns what a manager's list has of the volumes that fit.
func (f *fake) volumeLines(r *api.BrowseRequest) (lines []*api.Line) {
	for _, o := range f.objects {
		v := o.GetVolume()
		if v == nil {
			continue
		}
		line := &api.Line{Object: o}
		for _, n := range f.objects {
			if n.GetNode().GetId() == v.GetNodeId() {
				line.Hostname = n.GetNode().GetHostname()
			}
		}
		if v.GetLabels()["used"] != "" {
			line.Services = []string{"db", "web"}
		}
		if line.Fits(r.GetKind(), r.GetFilters()) {
			lines = append(lines, line)
		}
	}
	return lines
}

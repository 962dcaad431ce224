package main

import (
	"context"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/taskspec"
)

// fakeDigest is that of all images but those whose name begins with "local".
const fakeDigest = "@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"

func (f *fake) ResolveImage(_ context.Context, r *api.ResolveImageRequest) (*api.ResolveImageReply, error) {
	if strings.HasPrefix(r.GetImage(), "local") {
		return &api.ResolveImageReply{Image: r.GetImage(), Warning: "asking registry index.docker.io: it cannot be reached"}, nil
	}
	return &api.ResolveImageReply{Image: r.GetImage() + fakeDigest, Platforms: []string{"linux/amd64", "linux/arm64"}}, nil
}

// LogIn takes any password but "wrong".
func (f *fake) LogIn(_ context.Context, r *api.LogInRequest) (*api.ChangeReply, error) {
	if string(r.GetData()) == "wrong" {
		return nil, api.Error(warden.Errorf(warden.CodeDenied, "", "registry %s does not accept this user and password", r.GetRegistry()))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	s := &api.Secret{Id: f.newID("r"), Meta: clitest.Meta(time.Now().UnixNano()), Name: taskspec.LoginName(r.GetRegistry()),
		Zones: r.GetZones(), CurrentVersion: 1,
		Login: &api.RegistryLogin{Registry: r.GetRegistry(), User: r.GetUser()}}
	f.add(&api.Object{Of: &api.Object_Secret{Secret: s}})
	reply := f.change(s.Id)
	if strings.HasPrefix(r.GetRegistry(), "away") {
		reply.Warnings = append(reply.Warnings, "the password was stored, but not checked: its host name does not resolve")
	}
	if r.GetAllZones() {
		reply.Warnings = append(reply.Warnings, "the login names no zone")
	}
	return reply, nil
}

// Images has one image in use, and one that it removes.
func (f *fake) Images(_ context.Context, r *api.NodeImagesRequest) (*api.ImagesReply, error) {
	unused := &api.NodeImage{Id: "sha256:0123456789abcdef", Names: []string{"nginx:1.27"}, SizeBytes: 2_500_000, UsedNs: time.Now().Add(-time.Hour).UnixNano()}
	if r.GetPrune() {
		return &api.ImagesReply{Images: []*api.NodeImage{unused}, FreedBytes: 2_500_000}, nil
	}
	return &api.ImagesReply{Images: []*api.NodeImage{unused, {Id: "sha256:ffff456789abcdef", Names: []string{"registry.example:5000/web@sha256:ffff"}, InUse: true}}}, nil
}

// ExplainPlacement knows of three nodes, of which one fits.
func (f *fake) ExplainPlacement(_ context.Context, r *api.ExplainPlacementRequest) (*api.ExplainPlacementReply, error) {
	return &api.ExplainPlacementReply{Nodes: []*api.NodeVerdict{{NodeId: "0aaaaaaaaaaaaaaaaaaaaaaaa", Hostname: "w1", Zone: "default", Tasks: 2, Fits: true},
		{NodeId: "0bbbbbbbbbbbbbbbbbbbbbbbb", Hostname: "w2", Zone: "default", Reason: "down", ReasonClass: "down"},
		{NodeId: "0cccccccccccccccccccccccc", Hostname: "w3", Zone: "pci", Reason: `in zone "pci", not "default"`, ReasonClass: "zone"}}}, nil
}

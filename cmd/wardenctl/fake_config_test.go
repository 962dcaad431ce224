package main

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	"warden/api"
	"warden/cmd/wardenctl/internal/clitest"
)

func (f *fake) CreateConfig(_ context.Context, r *api.CreateSecretRequest) (*api.ChangeReply, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := &api.Secret{Id: f.newID("c"), Meta: clitest.Meta(time.Now().UnixNano()), Name: r.GetName(), Labels: r.GetLabels(),
		Zones: r.GetZones(), CurrentVersion: 1, Config: true,
		TemplateDriver: r.GetTemplateDriver()}
	f.add(&api.Object{Of: &api.Object_Config{Config: c}})
	f.addContent(c, r.GetData())
	return f.change(c.Id), nil
}

// addContent adds a version before the older ones, which so is what the name alone finds.
func (f *fake) addContent(c *api.Secret, data []byte) {
	v := &api.SecretVersion{Id: fmt.Sprintf("%s@%d", c.Name, c.CurrentVersion), Meta: clitest.Meta(time.Now().UnixNano()),
		SecretId: c.Id, Version: c.CurrentVersion, Data: bytes.Clone(data), Config: true}
	f.objects = slices.Insert(f.objects, 0, &api.Object{Of: &api.Object_ConfigVersion{ConfigVersion: v}})
}

func (f *fake) RotateConfig(_ context.Context, r *api.RotateSecretRequest) (*api.RotateSecretReply, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	i, err := f.find(api.Kind_KIND_CONFIG, r.GetReference())
	if err != nil {
		return nil, err
	}
	c := api.Clone(f.objects[i].GetConfig())
	c.CurrentVersion++
	f.objects[i] = &api.Object{Of: &api.Object_Config{Config: c}}
	f.addContent(c, r.GetData())
	return &api.RotateSecretReply{Id: c.Id, Version: c.CurrentVersion}, nil
}

// Browse lists configs and volumes itself, and all else through List.
func (f *fake) Browse(r *api.BrowseRequest, stream grpc.ServerStreamingServer[api.BrowseReply]) error {
	if r.Kind != api.Kind_KIND_CONFIG && r.Kind != api.Kind_KIND_VOLUME {
		reply, err := clitest.Browse(r, func(r *api.ListRequest) (*api.ListReply, error) { return f.List(stream.Context(), r) })
		if err != nil {
			return err
		}
		return stream.Send(reply)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	reply := &api.BrowseReply{Index: 9}
	if r.Kind == api.Kind_KIND_VOLUME {
		reply.Lines = f.volumeLines(r)
	}
	for _, o := range f.objects {
		if o.GetConfig() != nil {
			reply.Lines = append(reply.Lines, &api.Line{Object: o})
		}
	}
	return stream.Send(reply)
}

func (f *fake) RemoveConfig(_ context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return f.remove(api.Kind_KIND_CONFIG, r.GetReference())
}

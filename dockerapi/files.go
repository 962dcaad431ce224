package dockerapi

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

var fileRoutes = append(
	secretFiles.routes("/secrets", api.Control_UpdateSecret_FullMethodName, api.Control_RemoveSecret_FullMethodName),
	configFiles.routes("/configs", api.Control_UpdateConfig_FullMethodName, api.Control_RemoveConfig_FullMethodName)...)

// files describes secrets or configs, whose endpoints are alike.
type files struct {
	kind   api.Kind
	record func(*api.Object) *api.Secret
	// parse reads the spec in the request's body. It also returns the spec's own labels.
	parse  func(*request, dockerspec.Options) (*api.CreateSecretRequest, map[string]string, dockerspec.Findings, error)
	format func(record *api.Secret, data []byte) any
	create controlCall[*api.CreateSecretRequest, *api.ChangeReply]
	update controlCall[*api.UpdateSecretRequest, *api.UpdateSecretReply]
	remove controlCall[*api.ReferenceRequest, *api.ChangeReply]
}

type controlCall[Q, R any] func(api.ControlClient, context.Context, Q, ...grpc.CallOption) (R, error)

var secretFiles = files{
	kind: api.Kind_KIND_SECRET, record: (*api.Object).GetSecret,
	parse: func(r *request, opt dockerspec.Options) (*api.CreateSecretRequest, map[string]string, dockerspec.Findings, error) {
		var spec swarm.SecretSpec
		err := r.decode(&spec)
		wanted, found := dockerspec.ParseSecret(&spec, opt)
		return wanted, spec.Labels, found, err
	},
	format: func(s *api.Secret, _ []byte) any {
		return struct {
			swarm.Secret
			zonesField
		}{dockerspec.FormatSecret(s), zonesField{s.GetZones()}}
	},
	create: api.ControlClient.CreateSecret, update: api.ControlClient.UpdateSecret, remove: api.ControlClient.RemoveSecret,
}

var configFiles = files{
	kind: api.Kind_KIND_CONFIG, record: (*api.Object).GetConfig,
	parse: func(r *request, opt dockerspec.Options) (*api.CreateSecretRequest, map[string]string, dockerspec.Findings, error) {
		var spec swarm.ConfigSpec
		err := r.decode(&spec)
		wanted, found := dockerspec.ParseConfig(&spec, opt)
		return wanted, spec.Labels, found, err
	},
	format: func(c *api.Secret, data []byte) any {
		return struct {
			swarm.Config
			zonesField
		}{dockerspec.FormatConfig(c, data), zonesField{c.GetZones()}}
	},
	create: api.ControlClient.CreateConfig, update: api.ControlClient.UpdateConfig, remove: api.ControlClient.RemoveConfig,
}

func (f files) routes(path, updateCall, removeCall string) []route {
	return []route{
		{pattern: "GET " + path, handle: f.list},
		{pattern: "POST " + path + "/create", handle: f.post},
		{pattern: "GET " + path + "/{id}", handle: f.inspect},
		{pattern: "POST " + path + "/{id}/update", handle: f.change, call: updateCall},
		{pattern: "DELETE " + path + "/{id}", handle: f.delete, call: removeCall},
	}
}

// list leaves out the values of configs. The audit log records each read of a value, and the docker
// command lists configs only to find their IDs.
func (f files) list(r *request) error {
	wanted, err := r.filters("id", "label", "name", "names")
	if err != nil {
		return err
	}
	lines, err := r.all(f.kind)
	if err != nil {
		return err
	}
	shown, missed := []any{}, missesOf(wanted)
	for _, line := range lines {
		s := f.record(line.Object)
		missed.saw(s.Id, s.Name)
		if s.Login == nil && wanted.prefix("id", s.Id) && wanted.prefix("name", s.Name) && wanted.equal("names", s.Name) &&
			wanted.labels("label", dockerspec.FilterLabels(s)) {
			shown = append(shown, f.format(s, nil))
		}
	}
	r.reportMisses(f.kind, missed)
	return r.reply(http.StatusOK, shown)
}

// find returns the record that the request's path names. A login for a registry is stored as a
// secret, but Docker's clients do not see it.
func (f files) find(r *request) (*api.Secret, error) {
	line, err := r.find(f.kind, r.id())
	if err != nil {
		return nil, err
	}
	if s := f.record(line.Object); s.Login == nil {
		return s, nil
	}
	return nil, errNotFound(f.kind, r.id())
}

func (f files) inspect(r *request) error {
	s, err := f.find(r)
	if err != nil {
		return err
	}
	var data []byte
	if s.Config {
		if data, err = configData(r, s); err != nil {
			return err
		}
	}
	return r.reply(http.StatusOK, f.format(s, data))
}

// configData returns the current value of a config, or nil if the caller may not read it.
func configData(r *request, config *api.Secret) ([]byte, error) {
	reply, err := r.Control.List(r.ctx, &api.ListRequest{Kind: api.Kind_KIND_CONFIG_VERSION, References: []string{config.Id}})
	if warden.CodeOf(api.FromError(err)) == warden.CodeDenied {
		return nil, nil
	} else if err != nil || len(reply.Objects) == 0 {
		return nil, err
	}
	return reply.Objects[0].GetConfigVersion().GetData(), nil
}

func (f files) post(r *request) error {
	opt, err := r.options()
	if err != nil {
		return err
	}
	wanted, labels, found, err := f.parse(r, opt)
	defer clear(wanted.Data)
	if err != nil {
		return err
	}
	if err := found.Err("creating " + nounOf(f.kind) + " " + warden.Clip(wanted.Name)); err != nil {
		return err
	}
	reply, err := f.create(r.Control, r.ctx, wanted)
	if r.taken(f.kind, wanted.Name, err) {
		return dockerError(http.StatusConflict, "%s %s already exists", nounOf(f.kind), wanted.Name)
	} else if err != nil {
		return withZoneHint(err, opt, labels)
	}
	r.keepWarnings(reply.Warnings)
	return r.reply(http.StatusCreated, swarm.SecretCreateResponse{ID: reply.Id})
}

// change sets the labels. Unlike Swarm, it stores a different value as the next version,
// unless that value was stolen.
func (f files) change(r *request) error {
	version, err := r.objectVersion(nounOf(f.kind))
	if err != nil {
		return err
	}
	wanted, labels, found, err := f.parse(r, dockerspec.Options{})
	defer clear(wanted.Data)
	if err != nil {
		return err
	}
	stored, err := f.find(r)
	if err != nil {
		return err
	}
	update, more := dockerspec.UpdateFile(stored, wanted, labels[dockerspec.ZonesLabel] != "")
	if err := append(found, more...).Err("updating " + nounOf(f.kind) + " " + stored.Name); err != nil {
		return err
	}
	if update.Version = version; version != stored.Meta.GetVersion() {
		return errOutOfSequence
	}
	if labels[dockerspec.ZonesLabel] == "" {
		err = f.checkDestination(r, stored, update)
	}
	var reply *api.UpdateSecretReply
	if err == nil {
		reply, err = f.update(r.Control, r.ctx, update)
	}
	if warden.CodeOf(api.FromError(err)) == warden.CodeConflict {
		return errOutOfSequence
	} else if err != nil {
		return namedError(err, stored.Id, stored.Name)
	}
	r.deploy.noteRotation(reply.GetRotation())
	r.keepWarnings(updateWarnings(stored, f.kind, reply))
	return r.reply(http.StatusOK, nil)
}

// checkDestination refuses a new value if the stored secret or config is closed to the zone that
// the request would give a new one. Names are unique in the whole cluster, so a deployer of another
// zone may have taken the name in order to receive the value.
func (f files) checkDestination(r *request, stored *api.Secret, update *api.UpdateSecretRequest) error {
	if len(update.Data) == 0 || len(stored.Zones) == 0 {
		return nil
	}
	opt, err := r.options()
	zone := cmp.Or(opt.Zone, warden.DefaultZone)
	if err != nil || slices.Contains(stored.Zones, zone) {
		return err
	}
	trial := api.Shallow(update)
	trial.DryRun = true
	if reply, err := f.update(r.Control, r.ctx, trial); err != nil || reply.Rotation == nil {
		return err
	}
	noun, zones := nounOf(f.kind), strings.Join(stored.Zones, ",")
	return warden.Hint(warden.Errorf(warden.CodeWrongZone, "updating "+noun+" "+stored.Name,
		"the request is for zone %s, but the new value would go to the zones of the existing %s: %s", zone, noun, zones),
		"choose another name. If those zones may read the value, set the label "+dockerspec.ZonesLabel+"="+zones+", or the header "+zoneHeader)
}

func (f files) delete(r *request) error {
	s, err := f.find(r)
	if err != nil {
		return err
	}
	reply, err := f.remove(r.Control, r.ctx, &api.ReferenceRequest{Reference: s.Id})
	if err != nil {
		return namedError(err, s.Id, s.Name)
	}
	r.keepWarnings(reply.Warnings)
	return r.reply(http.StatusNoContent, nil)
}

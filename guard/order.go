package guard

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// Order is a spec that the charter lists for a service. An Order never changes.
type Order struct {
	Service string
	Hash    Hash
	// Encoded holds the signed bytes. It is nil until Charter.AddSpec has received them.
	Encoded []byte
	// Spec names secrets, configs and networks, and has none of their IDs. Spec is nil if Err says
	// why no task may run the order.
	Spec *api.ServiceSpec
	Err  error

	uses []api.Use // from the line that has added the order
}

var errNoSpec = warden.Errorf(warden.CodeNotFound, "", "the spec of the order is missing")

// Line returns the line that lists the order.
func (o *Order) Line() *api.OrderLine {
	return &api.OrderLine{Service: o.Service, Hash: o.Hash.Bytes()}
}

// AddSpec gives a listed order its spec, and keeps the slice. A signed spec that this build cannot
// run is no error: Order.Err then has the reason. Errors: CodeNotFound if no listed order has the
// hash of these bytes, CodeTooLarge.
func (c *Charter) AddSpec(encoded []byte) error {
	listed := c.byHash[Sum(encoded)]
	switch {
	case listed == nil:
		return warden.Errorf(warden.CodeNotFound, "", "the charter of zone %s lists no order %s", c.zone, Sum(encoded).Short())
	case listed.Encoded != nil:
		return nil
	case len(encoded) > SpecBytesMax:
		return tooLarge("the spec of service %s has %d bytes; the limit is %d", listed.Service, len(encoded), SpecBytesMax)
	case c.specsBytes+len(encoded) > specsBytesMax:
		return c.tidyFirst(tooLarge("the specs of zone %s would exceed their limit of %d MiB", c.zone, specsBytesMax>>20))
	}
	o := &Order{Service: listed.Service, Hash: listed.Hash, Encoded: encoded, uses: listed.uses}
	o.Spec, o.Err = parseSpec(c.zone, o.Service, encoded)
	c.byHash[o.Hash] = o
	c.specsBytes += len(encoded)
	return nil
}

// Unbound returns a copy of the spec without the IDs that managers choose.
func Unbound(spec *api.ServiceSpec) *api.ServiceSpec {
	spec = api.Clone(spec)
	for _, r := range spec.GetTask().Files() {
		r.SecretId = ""
	}
	for _, n := range spec.GetTask().GetNetwork().GetNetworks() {
		n.NetworkId = ""
	}
	return spec
}

// parseSpec decodes a spec, and refuses one that would leave a decision to a manager.
func parseSpec(zone, service string, encoded []byte) (*api.ServiceSpec, error) {
	spec := &api.ServiceSpec{}
	if proto.Unmarshal(encoded, spec) != nil || spec.Task == nil || !proto.Equal(spec, Unbound(spec)) {
		return nil, invalid("the spec is malformed")
	}
	if err := checkKnown(spec); err != nil {
		return nil, err
	}
	switch t := spec.Task; {
	case spec.Name != service || t.Zone != zone:
		return nil, invalid("the spec is for service %q in zone %q", warden.Clip(spec.Name), warden.Clip(t.Zone))
	case t.Edition > warden.FirstEdition:
		return nil, warden.Errorf(warden.CodeUnsupported, "", "this version of Warden does not know edition %d of the defaults", t.Edition)
	case spec.Run != nil:
		return nil, invalid("a guarded zone runs no containers of `docker run`")
	case !taskspec.IsPinned(t.Image) && !taskspec.IsFile(t.Image):
		return nil, warden.Hint(invalid("image %q has no digest, which a guarded zone requires", warden.Clip(t.Image)), "name the image as NAME@sha256:DIGEST")
	case t.Network.GetMode() == api.NetworkMode_NETWORK_MODE_UNSPECIFIED:
		return nil, invalid("the spec has no network mode, which a guarded zone requires")
	}
	for _, p := range spec.Ports {
		if p.Published == 0 {
			return nil, warden.Hint(invalid("port %d has no published number, and managers may not choose one in a guarded zone", p.Target), "name both numbers, as in 8080:80")
		}
		if slices.ContainsFunc(p.Zones, func(z string) bool { return z != zone }) {
			return nil, invalid("port %d is published in another zone, but a guarded zone shares no ports", p.Published)
		}
	}
	if err := cmp.Or(checkPlaceholders(spec.Task), taskspec.CheckEndpoint(spec.Endpoint())); err != nil {
		return nil, err
	}
	values := spec.Task.Values(0)
	if err := cmp.Or(taskspec.Check(values), taskspec.CheckSecretEnv(values), taskspec.CheckShares(values),
		spec.CheckReload(), spec.CheckExclusive()); err != nil {
		return nil, err
	}
	return spec, nil
}

func checkPlaceholders(t *api.TaskSpec) error {
	if !t.Templates {
		return nil
	}
	texts := append([]string{t.Container.GetHostname()}, t.Env...)
	for _, m := range t.Mounts {
		texts = append(texts, m.Source, m.Target)
	}
	for _, text := range texts {
		if err := taskspec.CheckNoIDs([]byte(text), false); err != nil {
			return err
		}
	}
	return nil
}

// CheckReferences refuses a spec that needs a network, a secret or a config that the charter does
// not list. Errors: CodeDenied.
func (c *Charter) CheckReferences(t *api.TaskSpec) error {
	for _, n := range t.GetNetwork().GetNetworks() {
		if c.networks[n.NetworkName] == nil {
			return denied("the charter of zone %s does not list network %q", c.zone, warden.Clip(n.NetworkName))
		}
	}
	for i, r := range t.Files() {
		config := i >= len(t.Secrets)
		switch v := c.Value(config, r.SecretName, r.Version); {
		case v == nil && r.Version == 0:
			return denied("the charter of zone %s does not list %s %q", c.zone, Noun(config), warden.Clip(r.SecretName))
		case v == nil:
			return denied("the charter of zone %s does not list version %d of %s %q", c.zone, r.Version, Noun(config), warden.Clip(r.SecretName))
		case v.Templated != r.Templated:
			return denied("the order and the charter disagree on whether %s %s is a template", Noun(config), v.Name)
		}
	}
	return nil
}

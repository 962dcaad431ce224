package dockerspec

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"warden/api"
	"warden/taskspec"
)

// ParseSecret returns the request that creates the secret. The request shares the spec's data.
func ParseSecret(spec *swarm.SecretSpec, opt Options) (*api.CreateSecretRequest, Findings) {
	r, found := parseFile(spec.Annotations, spec.Data, spec.Templating, opt)
	if d := spec.Driver; d != nil && (d.Name != "" || len(d.Options) > 0) {
		found.refuse("Driver", "managers store all secrets themselves, and load no plugins",
			"pipe the value from your store into `docker secret create NAME -`")
	}
	return r, found
}

// ParseConfig is like ParseSecret, for a config.
func ParseConfig(spec *swarm.ConfigSpec, opt Options) (*api.CreateSecretRequest, Findings) {
	return parseFile(spec.Annotations, spec.Data, spec.Templating, opt)
}

func parseFile(a swarm.Annotations, data []byte, templating *swarm.Driver, opt Options) (*api.CreateSecretRequest, Findings) {
	labels, zones, found := splitZones(a.Labels, opt)
	r := &api.CreateSecretRequest{Name: a.Name, Labels: labels, Zones: zones, ZonesImplied: a.Labels[ZonesLabel] == "", Data: data}
	if templating == nil {
		return r, found
	}
	r.TemplateDriver = templating.Name
	if taskspec.CheckTemplateDriver(templating.Name) != nil {
		found.refuse("Templating.Name", "there is no such template driver", "write golang")
	}
	if len(templating.Options) > 0 {
		found.refuse("Templating.Options", "the template driver has no options", "leave them out")
	}
	return r, found
}

// UpdateFile returns the request that gives a stored secret or config the labels and the value of
// wanted, which comes from ParseSecret or ParseConfig. The zones of a record never change. Set
// namesZones if the spec has ZonesLabel: zones that differ from the record's are then refused.
func UpdateFile(stored *api.Secret, wanted *api.CreateSecretRequest, namesZones bool) (*api.UpdateSecretRequest, Findings) {
	var found Findings
	fixed := func(field, what string) {
		found.refuse(field, what+" cannot change", "create one with another name, or remove this one first, which destroys its value")
	}
	if wanted.Name != "" && wanted.Name != stored.Name {
		fixed("Name", "the name of a secret or config")
	}
	if wanted.TemplateDriver != stored.TemplateDriver {
		fixed("Templating", "the template driver of a secret or config")
	}
	if namesZones && !slices.Equal(wanted.Zones, slices.Sorted(slices.Values(stored.Zones))) {
		zones := "any zone"
		if len(stored.Zones) > 0 {
			zones = strings.Join(stored.Zones, ", ")
		}
		fixed("Labels", "the zones of "+stored.Name+" ("+zones+")")
	}
	return &api.UpdateSecretRequest{Reference: stored.Id, Labels: wanted.Labels, Data: wanted.Data, ZonesStated: namesZones}, found
}

// FormatSecret shows a secret, which never includes its value.
func FormatSecret(s *api.Secret) swarm.Secret {
	c := FormatConfig(s, nil)
	return swarm.Secret{ID: c.ID, Meta: c.Meta, Spec: swarm.SecretSpec{Annotations: c.Spec.Annotations, Templating: c.Spec.Templating}}
}

// FormatConfig shows a config with the given value, which may be nil.
func FormatConfig(c *api.Secret, data []byte) swarm.Config {
	spec := swarm.ConfigSpec{Annotations: swarm.Annotations{Name: c.GetName(), Labels: shownLabels(c)}, Data: data}
	if driver := c.GetTemplateDriver(); driver != "" {
		spec.Templating = &swarm.Driver{Name: driver}
	}
	return swarm.Config{ID: c.GetId(), Meta: FormatMeta(c.GetMeta()), Spec: spec}
}

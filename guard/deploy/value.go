package deploy

import (
	"fmt"
	"maps"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/guard/internal/records"
	"warden/secrets/recipe"
	"warden/taskspec"
)

// Value is the newest version of a secret or config. A Value has no plaintext of a secret.
type Value struct {
	Line *api.ValueLine
	// Uncompared is true for a new version of a secret whose previous value the Memory lacks.
	Uncompared bool

	zone           string
	stored, digest []byte
}

// Create returns the ordinary call that creates the secret or config with this version.
func (v *Value) Create() *api.CreateSecretRequest {
	return records.Create(v.zone, v.Line, v.stored)
}

// Rotate returns the ordinary call that makes this version the current one.
func (v *Value) Rotate() *api.RotateSecretRequest {
	return records.Rotate(v.Line, v.stored)
}

// Record returns the record that honest managers have for a newest version, without its ID.
func Record(zone string, line *api.ValueLine) *api.Secret {
	return &api.Secret{Name: line.Name, Labels: line.Labels, Zones: []string{zone}, CurrentVersion: line.Version, Config: line.Config, Recipe: line.Recipe, Guarded: true,
		TemplateDriver: records.TemplateDriver(line)}
}

// CreateValue is like SetValue, but refuses a secret or config that is listed with another value.
func (e *Edit) CreateValue(config bool, r *api.CreateSecretRequest) (*Value, error) {
	o, listed := valueObject(config, r.Name), e.charter.Value(config, r.Name, 0)
	v, err := e.SetValue(config, r)
	if err != nil || listed == nil {
		return v, err
	}
	changesLine := v.Line != listed
	generatesOverGivenValue := r.Generate != nil && listed.Recipe == nil
	if changesLine || generatesOverGivenValue {
		return nil, e.exists(o, "choose another name, or use `wardenctl "+noun(o.kind)+" rotate`")
	}
	return v, nil
}

// SetValue gives a secret or config the value and the labels of the request. It adds a version
// unless the newest version is known to have the value. It generates a value only for a new secret.
func (e *Edit) SetValue(config bool, r *api.CreateSecretRequest) (*Value, error) {
	if r.RotateEveryNs != 0 {
		return nil, e.noPeriod()
	}
	o, listed := valueObject(config, r.Name), e.charter.Value(config, r.Name, 0)
	if err := e.checkZones(o, r.Zones); err != nil {
		return nil, err
	}
	if err := taskspec.CheckTemplateDriver(r.TemplateDriver); err != nil {
		return nil, warden.Wrap(o.String(), err)
	}
	if listed != nil && r.Generate != nil {
		return e.keep(listed, r.Labels)
	}
	return e.put(&api.ValueLine{Config: config, Name: r.Name, Labels: r.Labels, Templated: r.TemplateDriver != ""}, r.Data, r.Generate, "")
}

// RotateValue adds a version to a listed secret or config, unless the newest version is known to
// have the value. It generates only one value for each request ID.
func (e *Edit) RotateValue(config bool, r *api.RotateSecretRequest, requestID string) (*Value, error) {
	if r.GetRotateEveryNs() != 0 {
		return nil, e.noPeriod()
	}
	o, listed := valueObject(config, r.Reference), e.charter.Value(config, r.Reference, 0)
	if listed == nil {
		return nil, e.unlisted(o.String())
	}
	return e.put(&api.ValueLine{Config: config, Name: listed.Name, Labels: listed.Labels, Templated: listed.Templated}, r.Data, r.Generate, requestID)
}

// noPeriod refuses a secret that the leader would rotate.
func (e *Edit) noPeriod() error {
	return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "zone %s is guarded, so only its signers can rotate a secret", e.charter.Zone()),
		"leave out --rotate-every, and let a signer's CI system run `wardenctl secret rotate --generate` on a schedule")
}

// put completes and lists the line, with data or with a value that put generates as asked.
func (e *Edit) put(line *api.ValueLine, data []byte, asked *api.SecretRecipe, requestID string) (v *Value, err error) {
	o := valueObject(line.Config, line.Name)
	listed, remembered := e.charter.Value(line.Config, line.Name, 0), data
	if asked != nil {
		line.Recipe, err = recipe.Complete(asked, listed.GetRecipe())
		if err != nil {
			return nil, warden.Wrap(o.String(), err)
		}
		if line.Templated {
			return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, o.String(), "a template cannot be generated"),
				`generate a separate secret, and insert that secret into the template with {{secret "NAME"}}`)
		}
		data, remembered = recipe.Generate(line.Recipe), fmt.Appendf(nil, "\x00generated for request %q", requestID)
		defer clear(data)
	}
	same, known := e.compare(listed, remembered)
	if same && listed.Templated == line.Templated {
		return e.keep(listed, line.Labels)
	}
	v = &Value{Line: line, Uncompared: !known, zone: e.charter.Zone()}
	v.stored, err = e.draft.AddValue(line, data)
	if err != nil {
		return nil, err
	}
	if !line.Config {
		v.digest = newDigest(remembered)
	}
	e.values[o] = v
	return v, nil
}

// compare reports whether the listed version has the value, and whether that can be known. A secret
// that is sealed to an earlier zone key never counts as the same.
func (e *Edit) compare(listed *api.ValueLine, value []byte) (same, known bool) {
	switch {
	case listed == nil:
		return false, true
	case listed.Config:
		return guard.Sum(value) == guard.HashOf(listed.Hash), true
	}
	if stored, err := e.zone.Value(guard.HashOf(listed.Hash)); err != nil || guard.SealedTo(stored) != guard.KeyID(e.charter.Rules().GetKey()) {
		return false, err == nil
	}
	return e.memory.compare(listed, value)
}

// keep returns a listed version, and lists the version again if its labels change.
func (e *Edit) keep(listed *api.ValueLine, labels map[string]string) (*Value, error) {
	stored, err := e.zone.Value(guard.HashOf(listed.Hash))
	if err != nil {
		return nil, warden.Wrap(valueObject(listed.Config, listed.Name).String(), err)
	}
	v := &Value{Line: listed, zone: e.charter.Zone(), stored: stored}
	if !maps.Equal(labels, listed.Labels) {
		v.Line = api.Clone(listed)
		v.Line.Labels = labels
		e.draft.RemoveValue(listed)
		e.draft.AddStored(v.Line, stored)
	}
	return v, nil
}

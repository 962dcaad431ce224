package dockerspec

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"path"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/servicespec"
	"warden/taskspec"
)

// fileModeDefault is the mode that Docker's clients give to secrets and configs.
const fileModeDefault = 0o444

// files reads the references to secrets and configs.
func (p *serviceParser) files(secrets []*swarm.SecretReference, configs []*swarm.ConfigReference) {
	t, before := p.task, p.refusals
	if p.fits(secretsPath, len(secrets), warden.SecretRefsMax) {
		for i, s := range secrets {
			if s == nil {
				continue
			}
			at := indexed(secretsPath, i)
			r := p.file(at, api.Kind_KIND_SECRET, s.SecretID, s.SecretName, s.File, p.current.GetSecrets())
			if t.Secrets = append(t.Secrets, r); r.Target != "" {
				p.check(at+".File.Name", &api.TaskSpec{Secrets: targets(r)})
			}
		}
	}
	keepVariables(t.Secrets, p.current.GetSecrets())
	if p.fits(configsPath, len(configs), warden.SecretRefsMax) {
		for i, c := range configs {
			if c == nil {
				continue
			}
			at := indexed(configsPath, i)
			if c.Runtime != nil {
				p.refuse(at+".Runtime", WhyNoCredentialSpec, "give the config a File")
			}
			r := p.file(at, api.Kind_KIND_CONFIG, c.ConfigID, c.ConfigName, (*swarm.SecretReferenceFileTarget)(c.File), p.current.GetConfigs())
			if t.Configs = append(t.Configs, r); r.Target != "" {
				p.check(at+".File.Name", &api.TaskSpec{Configs: targets(r)})
			}
		}
	}
	if p.refusals == before && len(t.Secrets)+len(t.Configs) > 1 {
		// The targets must not collide.
		_ = p.check(configsPath, &api.TaskSpec{Configs: targets(t.Configs...)}) &&
			p.check(secretsPath, &api.TaskSpec{Secrets: targets(t.Secrets...), Configs: targets(t.Configs...)})
	}
}

// keepVariables gives each variable of the current secrets to the reference with the same target,
// because Swarm's users rotate a secret by putting another secret at its target. If the target is
// gone, the variable stays with its secret.
func keepVariables(next, current []*api.SecretReference) {
	var moved []*api.SecretReference
	for _, c := range current {
		if i := slices.IndexFunc(next, func(r *api.SecretReference) bool { return r.Target == taskspec.SecretTarget(c.Target) }); i >= 0 {
			next[i].Env = c.Env
		} else {
			moved = append(moved, c)
		}
	}
	for _, c := range moved {
		isNew := func(r *api.SecretReference) bool {
			return !slices.ContainsFunc(current, func(o *api.SecretReference) bool { return taskspec.SecretTarget(o.Target) == r.Target })
		}
		if i := slices.IndexFunc(next, func(r *api.SecretReference) bool { return r.SecretName == c.SecretName && r.Env == "" && isNew(r) }); i >= 0 {
			next[i].Env = c.Env
		}
	}
}

// targets returns the references with only their names and targets. It leaves out a reference
// without a target, for which a manager chooses one.
func targets(refs ...*api.SecretReference) (all []*api.SecretReference) {
	for _, r := range refs {
		if r.Target != "" {
			all = append(all, &api.SecretReference{SecretName: cmp.Or(r.SecretName, r.SecretId), Target: r.Target})
		}
	}
	return all
}

// file reads one reference. If the current spec refers to the same secret or config, the result
// keeps that reference's pinned version, its on-change setting and its template mark.
func (p *serviceParser) file(at string, kind api.Kind, id, name string, f *swarm.SecretReferenceFileTarget, current []*api.SecretReference) *api.SecretReference {
	if id == "" && name == "" {
		p.refuse(at, "the reference has neither an ID nor a name", "name the secret or config")
	}
	f = cmp.Or(f, &swarm.SecretReferenceFileTarget{Mode: fileModeDefault})
	r := &api.SecretReference{SecretId: id, SecretName: name, Uid: p.owner(at+".File.UID", f.UID), Gid: p.owner(at+".File.GID", f.GID), Mode: uint32(f.Mode)}
	switch {
	case f.Mode > 0o777:
		r.Mode = 0
		p.refuse(at+".File.Mode", fmt.Sprintf("the mode %d, in octal %#[1]o, has more than the permission bits 0777", uint32(f.Mode)), "write an octal mode with a leading zero, such as 0440")
	case f.Mode == 0: // In Warden's spec, 0 stands for a default that may let everybody read.
		r.Mode = taskspec.SecretFileMode
		p.warn(at+".File.Mode", "a file cannot have the mode 0, and gets 0400", "set a mode, such as 0444")
	}
	spelling := targetSpelling(kind)
	var had *api.SecretReference
	for _, c := range current {
		same := name != "" && c.GetSecretName() == name || name == "" && c.GetSecretId() == id
		if same && (had == nil || c.GetTarget() == spelling.canonical(cmp.Or(f.Name, c.GetSecretName()))) {
			had = c
		}
	}
	if had != nil {
		if id != "" && had.SecretId != "" && id != had.SecretId { // Managers would go by the name.
			p.refuse(at, "the ID "+quote(id)+" is not the ID of "+quote(name), "give the name that belongs to the ID")
		}
		r.SecretId, r.SecretName = cmp.Or(had.SecretId, id), had.SecretName
		r.Version, r.OnChange, r.Signal, r.Templated = had.Version, had.OnChange, had.Signal, had.Templated
	}
	r.Target = cmp.Or(p.respell(spelling, f.Name), spelling.canonical(r.SecretName))
	return r
}

func targetSpelling(kind api.Kind) spelling {
	if kind == api.Kind_KIND_CONFIG {
		return configSpelling
	}
	return secretSpelling
}

// configTarget makes the target of a config absolute. It leaves a missing target empty.
func configTarget(text string) string {
	if text == "" {
		return ""
	}
	return path.Join("/", text)
}

// owner reads the uid or gid of a file.
func (p *serviceParser) owner(at, text string) uint32 {
	n, err := strconv.ParseUint(cmp.Or(text, "0"), 10, 32)
	if err != nil || n > math.MaxUint16 {
		p.refuse(at, quote(text)+" is not a number from 0 to 65535", "give the user or group by its number")
	}
	return uint32(n)
}

func (f serviceFormat) file(kind api.Kind, r *api.SecretReference, t *api.TaskSpec) *swarm.SecretReferenceFileTarget {
	return &swarm.SecretReferenceFileTarget{Name: f.spell(targetSpelling(kind), r.GetTarget()), UID: strconv.FormatUint(uint64(r.GetUid()), 10), GID: strconv.FormatUint(uint64(r.GetGid()), 10),
		Mode: os.FileMode(cmp.Or(r.GetMode(), servicespec.DefaultFileMode(kind, t)))}
}

func (f serviceFormat) secrets(t *api.TaskSpec) (all []*swarm.SecretReference) {
	for _, r := range t.GetSecrets() {
		all = append(all, &swarm.SecretReference{SecretID: r.GetSecretId(), SecretName: r.GetSecretName(), File: f.file(api.Kind_KIND_SECRET, r, t)})
	}
	return all
}

func (f serviceFormat) configs(t *api.TaskSpec) (all []*swarm.ConfigReference) {
	for _, r := range t.GetConfigs() {
		all = append(all, &swarm.ConfigReference{ConfigID: r.GetSecretId(), ConfigName: r.GetSecretName(), File: (*swarm.ConfigReferenceFileTarget)(f.file(api.Kind_KIND_CONFIG, r, t))})
	}
	return all
}

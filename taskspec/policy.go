package taskspec

import (
	"slices"
	"strings"

	"warden"
	"warden/internal/placing/zonehint"
	"warden/internal/shellword"
)

// Policy is what a zone allows its tasks. The zero value allows ordinary confinement, its standard
// capabilities and any image.
//
// All managers must reach the same result, so its methods may change only with a higher
// warden.ApplyVersion.
type Policy struct {
	Strict bool // no ordinary confinement
	// CapabilityAdd and CapabilityDrop modify the standard capabilities, as in a Container.
	CapabilityAdd, CapabilityDrop []string
	Images                        []string // patterns, see ImagePattern; empty: any
	// BindMounts lists the paths on nodes that tasks may mount, including everything below them. An
	// empty list allows none.
	BindMounts []string
	// ShareServers lists the servers whose shares tasks may mount, as ShareServer spells them.
	ShareServers []string
	Setuid       bool // set-uid programs gain their privileges in tasks with ordinary confinement
	// NoSecretEnv keeps secrets out of environment variables.
	NoSecretEnv bool
	// ReadAPI gives a task the read-only API for a mount of the engine's socket that BindMounts
	// does not allow.
	ReadAPI bool
	// OffersReadAPI lets the hint of a refusal name that setting, which older managers lack.
	OffersReadAPI bool
	// IdentityDNS lists the DNS names that services may add to their identities. "*.example.org"
	// stands for all names below example.org. CheckIdentityPatterns validates the list.
	IdentityDNS []string
	// Audiences lists the audiences for which tasks may get tokens. See CheckZoneAudiences.
	Audiences []string
	// HostSys allows the node's /sys at /sys, and Propagation allows the propagations rslave and
	// slave. See CheckHostMounts.
	HostSys, Propagation bool
}

// Confinement returns the weakest confinement that tasks may have.
func (p Policy) Confinement() string {
	if p.Strict {
		return ConfinementStrict
	}
	return ConfinementOrdinary
}

// AllowedImages returns the patterns of images that tasks may run.
func (p Policy) AllowedImages() []string {
	if len(p.Images) == 0 {
		return []string{AnyImage}
	}
	return p.Images
}

// Capabilities returns the capabilities that tasks may have, sorted.
func (p Policy) Capabilities() []string {
	return Container{Confinement: p.Confinement(), CapabilityAdd: p.CapabilityAdd, CapabilityDrop: p.CapabilityDrop, Edition: warden.PrivilegesVersion}.Capabilities()
}

// Valid refuses a malformed policy. Errors: CodeInvalid, CodeTooLarge.
func (p Policy) Valid() error {
	for _, name := range slices.Concat(p.CapabilityAdd, p.CapabilityDrop) {
		if err := checkCapability(name); err != nil {
			return err
		}
	}
	if n := max(len(p.CapabilityAdd), len(p.CapabilityDrop)); n > len(capabilities)+1 {
		return tooLarge("a list of %d capabilities; there are %d", n, len(capabilities))
	}
	if len(p.BindMounts) > mountsMax {
		return tooLarge("%d paths that tasks may mount; the limit is %d", len(p.BindMounts), mountsMax)
	}
	for _, allowed := range p.BindMounts {
		if !cleanPath(allowed) {
			return warden.Hint(invalid("%q is not an absolute path", warden.Clip(allowed)), "write the path that the nodes have, without a / at its end")
		}
	}
	if err := checkShareServers(p.ShareServers); err != nil {
		return err
	}
	if len(p.Images) > warden.ZoneImagesMax {
		return tooLarge("%d patterns of images; the limit is %d", len(p.Images), warden.ZoneImagesMax)
	}
	for _, pattern := range p.Images {
		if spelled, err := ImagePattern(pattern); err != nil {
			return err
		} else if spelled != pattern {
			return invalid("the pattern %q of images is not in its one spelling, %q", pattern, spelled)
		}
	}
	return nil
}

// Check refuses a program that the zone's policy does not allow. had is the service's current
// program, or nil. Settings that it already has are accepted, so that the rest of the service can
// still be changed. Errors: CodeWrongZone.
func (p Policy) Check(zone string, s Program, had *Program) error {
	refuse := func(change, also, format string, args ...any) error {
		return zonehint.Hint(warden.Errorf(warden.CodeWrongZone, "", "zone %s "+format, append([]any{zone}, args...)...),
			zonehint.Offer{Lead: also + "an operator can allow it", Flags: change, Zone: zone})
	}
	if p.Strict && !s.Container.IsStrict() && (had == nil || had.Container.IsStrict()) {
		return refuse("--confinement ordinary", "use --confinement strict; or ", "allows only strict confinement")
	}
	if lacks := p.lacks(s.Container, had); len(lacks) > 0 {
		also := ""
		if slices.Contains(s.Container.CapabilityAdd, allCapabilities) {
			lacks = []string{allCapabilities}
		} else if !slices.ContainsFunc(lacks, func(name string) bool { return slices.Contains(s.Container.CapabilityAdd, name) }) {
			// The missing capabilities are standard ones, so the service could drop them instead.
			also = "use --cap-drop " + strings.Join(lacks, " --cap-drop ") + "; or "
		}
		return refuse("--cap-add "+strings.Join(lacks, " --cap-add "), also, "does not allow the capability %s", strings.Join(lacks, ", "))
	}
	for _, m := range s.Mounts {
		if m.IsShare() {
			if err := p.checkShare(zone, m, had); err != nil {
				return err
			}
		}
		asked, m := m, m.Effective()
		had := had != nil && slices.ContainsFunc(had.Mounts, func(h Mount) bool {
			return h.Type == asked.Type && h.IsHostSys() == asked.IsHostSys() &&
				h.Effective().Type == MountBind && h.Effective().Source == m.Source
		})
		if m.Type != MountBind || had || asked.IsHostSys() && p.HostSys || p.GivesReadAPI(asked) {
			continue
		}
		if paths := LacksPaths(m.Source, p.BindMounts, guarded); len(paths) > 0 {
			offer := zonehint.Offer{Lead: "use a volume, which keeps tasks away from the node's files; or an operator can allow it",
				Flags: shellword.Flags("--bind-mount-add", paths), Zone: zone}
			if p.OffersReadAPI {
				offer = offerReadAPI(offer, asked, paths)
			}
			return zonehint.Hint(warden.Errorf(warden.CodeWrongZone, "",
				"zone %s does not allow tasks to mount %s of their nodes", zone, strings.Join(paths, ", ")), offer)
		}
	}
	if p.allowsImage(s.Image) || had != nil && had.Image == s.Image {
		return nil
	}
	name := nameImage(s.Image)
	switch {
	case s.Image == warden.HostImage:
		return refuse("--image-add "+warden.HostImage, "", `does not allow programs of its nodes (the image "host")`)
	case name.repository != "":
		return refuse("--image-add "+name.repository, "", "does not allow the image %s", name.repository)
	case name.digest != "":
		return refuse("--image-add "+name.digest, "", "does not allow the image %s", warden.Clip(s.Image))
	}
	return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "zone %s allows only some images, and %s does not say which one it is", zone, warden.Clip(s.Image)),
		"write REGISTRY/REPOSITORY, for example docker.io/library/nginx, or add the image's digest: @sha256:…")
}

// lacks returns the capabilities of c that the zone does not allow and that the service did not
// already have.
func (p Policy) lacks(c Container, had *Program) []string {
	wants := c.required()
	if len(wants) == 0 {
		return nil
	}
	allowed := p.Capabilities()
	if had != nil {
		allowed = append(allowed, had.Container.required()...)
	}
	return slices.DeleteFunc(wants, func(name string) bool { return slices.Contains(allowed, name) })
}

// guarded lists the default locations of the paths that would give a task control of its node.
// Each node adds the paths that it really uses, such as that of --docker-socket (mounts.Node).
var guarded = append([]string{warden.DefaultStateDir, warden.DefaultSocket}, engineSockets...)

// GivesRoot reports whether a zone that allows the bind mount path gives its tasks one of the
// guarded paths, or a part of one. Pure.
func GivesRoot(path string) bool {
	return slices.ContainsFunc(guarded, func(g string) bool { return Within(path, g) })
}

// LacksPaths returns the paths that a zone must still allow before its tasks can mount source. If
// source contains a guarded path or lies within one, that guarded path must be allowed explicitly.
// Pure.
func LacksPaths(source string, allowed, guarded []string) (lacks []string) {
	allows := func(path, below string) bool {
		return slices.ContainsFunc(allowed, func(a string) bool { return Within(a, below) && Within(path, a) })
	}
	if !allows(source, "/") {
		lacks = append(lacks, source)
	}
	for _, g := range guarded {
		switch {
		case Within(source, g) && !allows(source, g) && len(lacks) == 0:
			lacks = append(lacks, source)
		case source != g && Within(g, source) && !slices.Contains(allowed, g):
			lacks = append(lacks, g)
		}
	}
	return lacks
}

func (p Policy) allowsImage(image string) bool {
	if slices.Contains(p.AllowedImages(), AnyImage) {
		return true
	}
	if image == warden.HostImage {
		return slices.Contains(p.Images, image)
	}
	name := nameImage(image)
	return slices.ContainsFunc(p.Images, name.allowedBy)
}

// MayAllow reports whether tasks may run the image, or may run it with some digest.
func (p Policy) MayAllow(image string) bool {
	if p.allowsImage(image) {
		return true
	}
	name := nameImage(image)
	return name.repository != "" && slices.ContainsFunc(p.Images, func(pattern string) bool { return strings.HasPrefix(pattern, name.repository+"@") })
}

// ChangeCapabilities updates the lists of added and dropped capabilities as Docker does. Adding a
// capability removes it from the dropped list, and vice versa. RESET empties a list.
func ChangeCapabilities(added, dropped, add, drop []string) (a, d []string) {
	move := func(to, from []string, names []string) ([]string, []string) {
		for _, name := range names {
			name = CapabilityName(name)
			if name == "RESET" {
				to = nil
				continue
			}
			from = slices.DeleteFunc(slices.Clone(from), func(have string) bool { return have == name })
			if !slices.Contains(to, name) {
				to = append(slices.Clone(to), name)
			}
		}
		return to, from
	}
	a, d = move(added, dropped, add)
	d, a = move(d, a, drop)
	return a, d
}

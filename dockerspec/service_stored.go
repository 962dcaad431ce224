package dockerspec

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// ServiceSpec.docker_fields maps the path of a field to its value. It holds three kinds of entries:
//   - Fields without effect, such as the name of a port.
//   - Fields that the client has stated although they have their default value. These entries have
//     the value "stated". They only make a field appear: its value comes from Warden's spec.
//   - The client's spelling of a text that Warden stores in its canonical form. Clients compare
//     such texts byte by byte, for example for `docker service update --constraint-rm`.
//
// Clients that do not know docker_fields can change the rest of the spec. A mount or a port is
// therefore named by its identity instead of its position, and an entry is shown only while it
// agrees with the rest of the spec. No entry holds free text that may be a password, because
// viewers read docker_fields.
const (
	stated = "stated"
	// blank marks an empty object or a false Init. Clients differ in whether they send these, so a
	// change of such entries alone is not an update.
	blank = "blank"
)

// The paths that both directions use.
const (
	zonePath           = "Labels." + ZoneLabel
	zoneImpliedPath    = zonePath + ".implied" // The client posted no label for the zone.
	updateConfigPath   = "UpdateConfig"
	rollbackConfigPath = "RollbackConfig"
	portsPath          = "EndpointSpec.Ports"
	restartPath        = inTask + "RestartPolicy"
	resourcesPath      = inTask + "Resources"
	logDriverPath      = inTask + "LogDriver"
	logOptionsPath     = logDriverPath + ".Options"
	initPath           = inContainer + "Init"
	gracePath          = inContainer + "StopGracePeriod"
	dnsPath            = inContainer + "DNSConfig"
	privilegesPath     = inContainer + "Privileges"
	secretsPath        = inContainer + "Secrets"
	configsPath        = inContainer + "Configs"
	placementPath      = inTask + "Placement"
	mountsPath         = inContainer + "Mounts"
)

// store adds an entry to docker_fields, unless its value is empty.
func (p *serviceParser) store(path, value string) {
	if value == "" {
		return
	}
	if p.spec.DockerFields == nil {
		p.spec.DockerFields = map[string]string{}
	}
	p.spec.DockerFields[path] = value
}

// storeIf adds an entry to docker_fields if the condition holds.
func (p *serviceParser) storeIf(condition bool, path, value string) {
	if condition {
		p.store(path, value)
	}
}

// A spelling names a field whose texts have a canonical form.
type spelling struct {
	path      string
	canonical func(text string) string
}

var (
	constraintSpelling = spelling{placementPath + ".Constraints", canonicalConstraint}
	spreadSpelling     = spelling{placementPath + ".Preferences", lowerKey}
	mountSpelling      = spelling{mountsPath, cleanPath}
	sourceSpelling     = spelling{mountsPath + ".Source", cleanPath}
	subpathSpelling    = spelling{mountsPath + ".VolumeOptions.Subpath", cleanPath}
	secretSpelling     = spelling{secretsPath, taskspec.SecretTarget}
	configSpelling     = spelling{configsPath, configTarget}
	signalSpelling     = spelling{inContainer + "StopSignal", taskspec.SignalName}
	addedSpelling      = spelling{inContainer + "CapabilityAdd", capabilityName}
	droppedSpelling    = spelling{inContainer + "CapabilityDrop", capabilityName}
)

func (s spelling) entry(canonical string) string {
	return s.path + "[" + strconv.Quote(canonical) + "]"
}

// spellingMax bounds a stored spelling, in bytes.
const spellingMax = 512

// respell returns the canonical form of a text, and stores the client's spelling if it differs.
func (p *serviceParser) respell(s spelling, text string) string {
	canonical := s.canonical(text)
	if canonical != text && warden.CheckText("", text, spellingMax) == nil {
		p.store(s.entry(canonical), text)
	}
	return canonical
}

// spell is the inverse of respell. A stored entry cannot make it show a text with another meaning.
func (f serviceFormat) spell(s spelling, canonical string) string {
	if len(f.stored) == 0 {
		return canonical
	}
	if text := f.stored[s.entry(canonical)]; text != "" && s.canonical(text) == canonical {
		return text
	}
	return canonical
}

// storedMount returns the prefix of the entries about the mount at target.
func storedMount(target string) string { return mountSpelling.entry(target) + "." }

// storedPortName returns the path of the entry that holds the name of a port.
func storedPortName(published, target uint32, protocol string) string {
	return portsPath + "[" + strconv.Itoa(int(published)) + ":" + strconv.Itoa(int(target)) + "/" + protocol + "].Name"
}

// PruneFields cleans up spec.DockerFields after wardenctl has changed the spec. It removes the
// entries that do not fit the spec any more, such as those of a removed mount. It also removes the
// entries whose paths begin with one of the prefixes.
func PruneFields(spec *api.ServiceSpec, prefixes ...string) {
	if len(spec.DockerFields) == 0 {
		return
	}
	seen := FormatServiceSpec(spec, false)
	valid := parseService(&seen, spec, Options{}).spec.DockerFields
	maps.DeleteFunc(spec.DockerFields, func(path, value string) bool {
		return value != blank && valid[path] != value || slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(path, prefix) })
	})
}

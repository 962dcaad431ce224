package dockerspec

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"warden"
	"warden/api"
)

// ServiceSpec.docker_fields maps the path of a field to its value. It holds two kinds of entries:
//   - Fields without effect, such as the name of a port.
//   - Fields that the client has stated although they have their default value. These entries have
//     the value "stated". They only make a field appear: its value comes from Warden's spec.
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

// storedMount returns the prefix of the entries about the mount at target.
func storedMount(target string) string { return mountsPath + "[" + strconv.Quote(target) + "]." }

// storedPortName returns the path of the entry that holds the name of a port.
func storedPortName(published, target uint32, protocol string) string {
	return portsPath + "[" + strconv.Itoa(int(published)) + ":" + strconv.Itoa(int(target)) + "/" + protocol + "].Name"
}

// PruneFields removes the entries of spec.DockerFields that a change outside Docker's API has
// outdated, such as those of a removed mount. It also removes the entries whose paths begin with one
// of the prefixes.
func PruneFields(spec *api.ServiceSpec, prefixes ...string) {
	if len(spec.DockerFields) == 0 {
		return
	}
	seen := FormatServiceSpec(spec, false)
	valid := parseService(&seen, spec, Options{ApplyVersion: warden.ApplyVersion}).spec.DockerFields
	maps.DeleteFunc(spec.DockerFields, func(path, value string) bool {
		return value != blank && valid[path] != value || slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(path, prefix) })
	})
}

package taskspec

import "warden"

// Bounds of the fields of a Docker spec that a service stores without using them.
const (
	dockerFieldsMax      = 4096     // entries; a service can name each of its ports
	dockerFieldsBytesMax = 64 << 10 // of all paths and values
)

// CheckDockerFields refuses a ServiceSpec.docker_fields that is out of bounds. It does not
// interpret the entries. Errors: CodeInvalid, CodeTooLarge.
func CheckDockerFields(fields map[string]string) error {
	total, plain := 0, true
	for path, value := range fields {
		total += len(path) + len(value)
		plain = plain && path != "" && warden.CheckText("", path, len(path)) == nil && warden.CheckText("", value, len(value)) == nil
	}
	switch {
	case len(fields) > dockerFieldsMax || total > dockerFieldsBytesMax:
		return warden.Hint(tooLarge("%d fields without effect take %d bytes; the limit is %d fields of %d bytes", len(fields), total, dockerFieldsMax, dockerFieldsBytesMax),
			"leave out the names of ports, or the options of mounts that have no effect")
	case !plain:
		return invalid("a stored field of Docker's API has no path, or has control characters")
	}
	return nil
}

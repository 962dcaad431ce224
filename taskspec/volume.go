package taskspec

import (
	"fmt"
	"path"
	"regexp"
	"strconv"
	"strings"

	"warden"
)

// volumeNameMax is the most bytes of a volume's name: a file name has no more.
const volumeNameMax = 255

var (
	volumePattern = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]+$`)
	placeholder   = regexp.MustCompile(`\{\{\s*(\.[A-Za-z.]+)\s*\}\}`)
)

// CheckVolumeName refuses a name that Docker has no volume of, too. Errors: CodeInvalid.
func CheckVolumeName(name string) error {
	if len(name) <= volumeNameMax && volumePattern.MatchString(name) {
		return nil
	}
	hint := fmt.Sprintf("use 2 to %d letters, digits, '_', '.' and '-', and begin with a letter or digit", volumeNameMax)
	if path.IsAbs(name) {
		hint = "to mount a folder of the node, use type=bind"
	}
	return warden.Hint(invalid("%q is not the name of a volume", warden.Clip(name)), hint)
}

// CheckVolumeSource refuses a source of a mount that VolumeName makes no name of a volume of. Errors: CodeInvalid.
func CheckVolumeSource(source string) error {
	for _, found := range placeholder.FindAllStringSubmatch(source, -1) {
		if found[1] != taskSlot && found[1] != serviceName {
			return warden.Hint(invalid("the name of volume %q cannot have %s", warden.Clip(source), found[0]), "use {{.Task.Slot}} or {{.Service.Name}}")
		}
	}
	name := VolumeName(source, strings.Repeat("a", warden.NameMax), warden.ReplicasMax)
	switch {
	case CheckVolumeName(name) == nil:
		return nil
	case name != source && volumePattern.MatchString(name):
		return invalid("the name of volume %q can get longer than %d characters", warden.Clip(source), volumeNameMax)
	}
	return CheckVolumeName(source)
}

// What the name of a volume can have of its task, as in Docker.
const (
	taskSlot    = ".Task.Slot"
	serviceName = ".Service.Name"
)

// VolumeName returns the name of the volume that the source of a mount means for the task in the slot of the service: data-{{.Task.Slot}} is data-1
// for the first. Pure.
func VolumeName(source, service string, slot uint64) string {
	if !strings.Contains(source, "{{") {
		return source
	}
	return placeholder.ReplaceAllStringFunc(source, func(s string) string {
		switch placeholder.FindStringSubmatch(s)[1] {
		case taskSlot:
			return strconv.FormatUint(slot, 10)
		case serviceName:
			return service
		}
		return s
	})
}

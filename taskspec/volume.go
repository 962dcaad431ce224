package taskspec

import (
	"fmt"
	"path"
	"strconv"
	"strings"

	"warden"
	"warden/internal/lazy"
)

// volumeNameMax is the maximum length of a volume's name in bytes, the same as for a file name.
const volumeNameMax = 255

var (
	volumePattern = lazy.Regexp(`^[a-zA-Z0-9][a-zA-Z0-9_.-]+$`)
	placeholder   = lazy.Regexp(`\{\{\s*(\.[A-Za-z.]+)\s*\}\}`)
)

var volumeNameHint = fmt.Sprintf("use 2 to %d letters, digits, '_', '.' and '-', and begin with a letter or digit", volumeNameMax)

// CheckVolumeName applies Docker's rules for volume names. Errors: CodeInvalid.
func CheckVolumeName(name string) error {
	if len(name) <= volumeNameMax && volumePattern().MatchString(name) {
		return nil
	}
	hint := volumeNameHint
	if path.IsAbs(name) {
		hint = "to mount a folder of the node, use type=bind"
	}
	return warden.Hint(invalid("%q is not the name of a volume", warden.Clip(name)), hint)
}

// CheckVolumeSource refuses a mount source that VolumeName cannot expand to a valid volume name.
// Errors: CodeInvalid.
func CheckVolumeSource(source string) error {
	for _, found := range placeholder().FindAllStringSubmatch(source, -1) {
		if found[1] != taskSlot && found[1] != serviceName {
			return warden.Hint(invalid("the name of volume %q cannot have %s", warden.Clip(source), found[0]), "`wardenctl service create --help` lists the placeholders")
		}
	}
	name := VolumeName(source, strings.Repeat("a", warden.NameMax), warden.ReplicasMax)
	switch {
	case CheckVolumeName(name) == nil:
		return nil
	case name != source && volumePattern().MatchString(name):
		return invalid("the name of volume %q can get longer than %d characters", warden.Clip(source), volumeNameMax)
	}
	return CheckVolumeName(source)
}

// VolumeName expands {{.Task.Slot}} and {{.Service.Name}} in a mount's source, which every node can
// do without Program.Templates. For example, data-{{.Task.Slot}} becomes data-1 in slot 1. Pure.
func VolumeName(source, service string, slot uint64) string {
	if !strings.Contains(source, "{{") {
		return source
	}
	return placeholder().ReplaceAllStringFunc(source, func(s string) string {
		switch placeholder().FindStringSubmatch(s)[1] {
		case taskSlot:
			return strconv.FormatUint(slot, 10)
		case serviceName:
			return service
		}
		return s
	})
}

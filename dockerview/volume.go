package dockerview

import "warden/api"

// Volume shows a volume as Docker does, and adds its node and the services that use it.
func Volume(line *api.Line) Object {
	v := line.GetObject().GetVolume()
	return Object{
		{"CreatedAt", Stamp(v.GetMeta().GetCreatedNs())},
		{"Driver", api.VolumeDriver},
		{"Labels", labelsOf(v.GetLabels())},
		{"Name", v.GetName()},
		{"Options", Object{}},
		{"Scope", "local"},
		{"Node", Object{{"ID", v.GetNodeId()}, {"Hostname", line.GetHostname()}}},
		{"Zone", v.GetZone()},
		{"Services", List(line.GetServices())},
		{"Status", VolumeStatus(line)},
	}
}

// VolumeStatus says in one word whether a service needs the volume.
func VolumeStatus(line *api.Line) string {
	switch {
	case line.GetObject().GetVolume().GetRemoving():
		return "removing"
	case len(line.GetServices()) > 0:
		return "used"
	}
	return "unused"
}

// Package dockerview shows Warden's objects in the shape of Docker's API: what "inspect" prints, and what Docker's clients look for. It is
// pure: values in, ordered JSON out.
//
// A view shows only the fields that it names, so that a new field of a record stays hidden until somebody decides about it. Keys, sealed
// values and certificates are in no view.
//
// Names and nesting are Docker's where Docker has the field. An API that Docker's clients call needs these values in another form:
// lengths of time as nanoseconds (StopGracePeriod, Healthcheck, RestartPolicy.Delay, UpdateConfig.Delay and Monitor; here they are texts such as "10s"),
// uid and gid of a secret's file as strings, the exit code of a task in Status.ContainerStatus, and a state of the update without its counts.
package dockerview

import (
	"time"

	"warden/api"
)

// portTexts returns the ports as users write them. The list is never nil.
func portTexts(ports []*api.HostPort) []string {
	texts := []string{}
	for _, p := range ports {
		texts = append(texts, p.Text())
	}
	return texts
}

// Zone shows a zone.
func Zone(z *api.Zone) Object {
	policy := z.GetTaskPolicy().Values()
	return record(z.GetId(), z.GetMeta(), Member{"Name", z.GetName()}, Member{"HostNetwork", HostNetwork(z)}, Member{"HostPorts", portTexts(z.GetHostPorts())},
		Member{"Confinement", policy.Confinement()}, Member{"Capabilities", List(policy.Capabilities())}, Member{"Images", policy.AllowedImages()}, Member{"BindMounts", List(policy.BindMounts)},
		Member{"OfflineLimit", OfflineLimit(z)})
}

// HostNetwork says whether tasks of the zone may share their node's network.
func HostNetwork(z *api.Zone) string {
	if z.GetHostNetworkForbidden() {
		return "forbid"
	}
	return "allow"
}

// OfflineLimit says how long the tasks of the zone go on without a manager; "" for ever.
func OfflineLimit(z *api.Zone) string { return length(z.GetOfflineLimitNs()) }

// record returns the members that every noun begins with.
func record(id string, meta *api.Meta, rest ...Member) Object {
	return append(Object{
		{"ID", id},
		{"Version", Object{{"Index", meta.GetIndex()}, {"Number", meta.GetVersion()}}},
		{"CreatedAt", Stamp(meta.GetCreatedNs())},
		{"UpdatedAt", Stamp(meta.GetUpdatedNs())},
	}, rest...)
}

// Stamp returns a time in nanoseconds since 1970 as inspect shows it, "" for 0.
func Stamp(ns int64) string {
	if ns == 0 {
		return ""
	}
	return time.Unix(0, ns).UTC().Format(time.RFC3339Nano)
}

// length returns a length of time as inspect shows it, "" for 0, which means the default.
func length(ns int64) string {
	if ns == 0 {
		return ""
	}
	return time.Duration(ns).String()
}

func labelsOf(labels map[string]string) map[string]string {
	if labels == nil {
		return map[string]string{}
	}
	return labels
}

// List returns a list that is shown as [] where it is empty.
func List(words []string) []string {
	if words == nil {
		return []string{}
	}
	return words
}

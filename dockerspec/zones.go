package dockerspec

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"warden"
	"warden/api"
)

// splitZones takes the labels of a new network, secret or config. It returns the labels without
// ZonesLabel, and the sorted zones that ZonesLabel names. If the label is missing or empty, the
// object gets opt.Zone, or else the default zone.
func splitZones(labels map[string]string, opt Options) (rest map[string]string, zones []string, found Findings) {
	rest = maps.Clone(labels)
	delete(rest, ZonesLabel)
	for zone := range strings.SplitSeq(labels[ZonesLabel], ",") {
		if zone = strings.TrimSpace(zone); zone != "" {
			zones = append(zones, zone)
		}
	}
	if len(zones) == 0 {
		zones = []string{cmp.Or(opt.Zone, warden.DefaultZone)}
	}
	// If a misspelt label were stored, the object would silently land in another zone.
	for _, key := range slices.Sorted(maps.Keys(rest)) {
		if namesZone(key) {
			found.refuse("Labels",
				"the label "+warden.Clip(key)+" does not choose the zones of a network, secret or config", "write "+ZonesLabel)
		}
	}
	return rest, slices.Compact(slices.Sorted(slices.Values(zones))), found
}

// zoneImplied reports whether a container, or a service outside the default zone, was posted
// without ZoneLabel.
func zoneImplied(spec *api.ServiceSpec) bool { return spec.GetDockerFields()[zoneImpliedPath] != "" }

// HideImpliedZone removes ZoneLabel from the labels of a service or container that was posted
// without that label, if the caller's requests go to that zone anyway. Every other caller needs the
// label in order to post the object back. ownZone is called only if its answer matters.
func HideImpliedZone(labels map[string]string, spec *api.ServiceSpec, ownZone func() string) {
	if zone := labels[ZoneLabel]; zone != "" && zoneImplied(spec) && zone == ownZone() {
		delete(labels, ZoneLabel)
	}
}

// Zoned is the record of a network, secret or config.
type Zoned interface {
	GetLabels() map[string]string
	GetZones() []string
	GetZonesImplied() bool
}

// FilterLabels returns the labels that a filter sees. They name the record's zones even if the
// record was posted without ZonesLabel. The result is never nil.
func FilterLabels(record Zoned) map[string]string {
	all := make(map[string]string, len(record.GetLabels())+1)
	maps.Copy(all, record.GetLabels())
	// wardenctl can store labels with these names, which a client would mistake for the zones.
	delete(all, ZoneLabel)
	delete(all, ZonesLabel)
	if zones := record.GetZones(); len(zones) > 0 {
		all[ZonesLabel] = strings.Join(zones, ",")
	}
	return all
}

// shownLabels is the inverse of splitZones. It adds no label that the client has not posted,
// because Terraform would replace the object at every apply.
func shownLabels(record Zoned) map[string]string {
	all := FilterLabels(record)
	if record.GetZonesImplied() {
		delete(all, ZonesLabel)
	}
	return all
}

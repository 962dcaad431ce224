package dockerspec

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"warden"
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

// joinZones is the inverse of splitZones. The result is never nil.
func joinZones(labels map[string]string, zones []string) map[string]string {
	all := make(map[string]string, len(labels)+1)
	maps.Copy(all, labels)
	// wardenctl can store labels with these names, which a client would mistake for the zones.
	delete(all, ZoneLabel)
	delete(all, ZonesLabel)
	if len(zones) > 0 {
		all[ZonesLabel] = strings.Join(zones, ",")
	}
	return all
}

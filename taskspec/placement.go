package taskspec

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"warden"
)

// Limits of placement settings.
const (
	spreadsMax    = 8
	affinitiesMax = 32 // affinities and anti-affinities together
	platformsMax  = 64 // of an image
)

// CheckPlacement checks the limits on a service's spread labels, affinities, anti-affinities and
// tasks per node. It does not parse the expressions. Errors: CodeInvalid, CodeTooLarge.
func CheckPlacement(spreads, affinities, antiAffinities []string, maxPerNode uint32, strategyKnown bool) error {
	switch n := len(affinities) + len(antiAffinities); {
	case len(spreads) > spreadsMax:
		return tooLarge("%d placement preferences; the limit is %d", len(spreads), spreadsMax)
	case n > affinitiesMax:
		return tooLarge("%d affinities and anti-affinities; the limit is %d", n, affinitiesMax)
	case maxPerNode > warden.ReplicasMax:
		return tooLarge("%d replicas on one node; the limit is %d", maxPerNode, warden.ReplicasMax)
	case !strategyKnown:
		return invalid("the placement strategy is none of spread, binpack and random")
	}
	for _, s := range slices.Concat(spreads, affinities, antiAffinities) {
		if err := warden.CheckText("a placement preference or affinity", s, warden.ConstraintMax); err != nil {
			return err
		}
	}
	return nil
}

func checkPlatforms(names []string) error {
	if len(names) > platformsMax {
		return tooLarge("the image has %d platforms; the limit is %d", len(names), platformsMax)
	}
	for _, name := range names {
		if err := warden.CheckText("a platform of the image", name, warden.NameMax); err != nil {
			return err
		}
	}
	return nil
}

// AddGeneric parses a generic resource of the form KIND=NUMBER and adds it to all. Errors:
// CodeInvalid, CodeTooLarge.
func AddGeneric(all map[string]int64, text string) error {
	kind, number, _ := strings.Cut(text, "=")
	n, err := strconv.ParseInt(number, 10, 64)
	if _, twice := all[kind]; err != nil || twice {
		return invalid("%q is not KIND=NUMBER, such as gpu=2, or the kind is given twice", warden.Clip(text))
	}
	all[kind] = n
	return CheckGeneric(all)
}

// CheckGeneric validates generic resources, which map each kind to a count. Errors: CodeInvalid,
// CodeTooLarge.
func CheckGeneric(all map[string]int64) error {
	if len(all) > warden.GenericKindsMax {
		return tooLarge("%d kinds of generic resources; the limit is %d", len(all), warden.GenericKindsMax)
	}
	for _, kind := range slices.Sorted(maps.Keys(all)) {
		switch n := all[kind]; {
		case !filePattern().MatchString(kind):
			return warden.Hint(invalid("%q is not a kind of generic resources", warden.Clip(kind)), "use up to 128 characters of A-Z, a-z, 0-9, '.', '_', '-'")
		case n < 1 || n > warden.GenericMax:
			return invalid("%d generic resources of the kind %s; it must be from 1 to %d", n, kind, int64(warden.GenericMax))
		}
	}
	return nil
}

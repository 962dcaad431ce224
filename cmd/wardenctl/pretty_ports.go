package main

import (
	"fmt"
	"slices"

	"warden"
	"warden/dockerview"
)

// portRanges joins consecutive ports of a long list into one element, whose numbers are ranges.
// Pure.
func portRanges(ports []dockerview.Object) (joined []dockerview.Object) {
	if len(ports) <= warden.FewPortsMax {
		return ports
	}
	number := func(p dockerview.Object, key string) uint32 { n, _ := valueAt(p, key).(uint32); return n }
	follows := func(p, before dockerview.Object, step uint32) bool {
		return number(p, "PublishedPort") == number(before, "PublishedPort")+1 && number(p, "TargetPort") == number(before, "TargetPort")+step &&
			!slices.ContainsFunc([]string{"Protocol", "PublishMode", "Zones"}, func(key string) bool { return textOf(valueAt(p, key)) != textOf(valueAt(before, key)) })
	}
	for len(ports) > 0 {
		n := 1
		for _, step := range []uint32{1, 0} { // a range of targets, or one target for all
			for n < len(ports) && follows(ports[n], ports[n-1], step) {
				n++
			}
			if n > 1 {
				break
			}
		}
		first := slices.Clone(ports[0])
		for i, m := range first {
			if from, to := number(first, m.Key), number(ports[n-1], m.Key); from != to {
				first[i].Value = fmt.Sprintf("%d-%d", from, to)
			}
		}
		joined, ports = append(joined, first), ports[n:]
	}
	return joined
}

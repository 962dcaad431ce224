package main

import (
	"fmt"
	"strings"
	"testing"
)

// largeFile has 200 zones with rules, and operators with two grants and a binding each. Every tenth
// operator is also an admin. Files of two editions differ in every zone and operator.
func largeFile(operators, edition int) string {
	const zones = 200
	var b strings.Builder
	b.WriteString("issuers:\n  corp: {issuer: 'https://id.example.test', client-id: warden}\nzones:\n")
	for i := range zones {
		fmt.Fprintf(&b, "  z%d: {hardened: true, image: ['example.test/z%[1]d-%d/*'], name-prefix: [z%[1]d-app], quota: {tasks: 200},\n"+
			"    egress: listed, egress-add: ['10.1.%[1]d.0/24:443'], protect: {logs: {bind-mount: [/var/log]}}}\n", i, edition)
	}
	b.WriteString("operators:\n")
	for i := range operators {
		grants := fmt.Sprintf("'deployer:z%d', 'viewer:z%d'", (i+edition)%zones, (i+7)%zones)
		if i%10 == edition {
			grants += ", admin"
		}
		fmt.Fprintf(&b, "  o%d: {grant: [%s], oidc: ['corp:groups=team%[1]d']}\n", i, grants)
	}
	return b.String()
}

// BenchmarkClusterPlan times a whole dry run against a manager in this process: it reads the file,
// fetches the records, compares them, prints the plan, and lets the manager try the steps.
func BenchmarkClusterPlan(b *testing.B) {
	for _, operators := range []int{1_000, 10_000} {
		b.Run(fmt.Sprint(operators), func(b *testing.B) {
			s := newSite(b)
			plan := func(name, file, want string) {
				b.Run(name, func(b *testing.B) {
					for b.Loop() {
						if out, err := s.run(b.Context(), "swarm apply --dry-run -", file); !strings.Contains(out, want) {
							b.Fatalf("the plan lacks %q: %v", want, err)
						}
					}
				})
			}
			file := largeFile(operators, 0)
			plan("new", file, fmt.Sprint(operators+201, " to create"))
			s.must(applyAll, file)
			plan("unchanged", file, "Nothing to apply")
			plan("changed", largeFile(operators, 1), fmt.Sprint(operators+200, " to change"))
		})
	}
}

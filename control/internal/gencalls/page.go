package main

import (
	"cmp"
	"fmt"
	"strings"

	"warden/internal/access/callrule"
)

const pageHead = "# Calls\n\n" +
	"Each call of the operators' API, with the least right that it needs. Some requests need more, such as a token " +
	"for a manager. [Roles](roles.md) says which role has which right. " +
	"A user at the node's socket may make every call. `make generate` writes this page from `api/*.proto`.\n\n" +
	"| call | lets you | needs | action in the [audit log](audit-records.md) |\n|---|---|---|---|\n"

// pageRow returns the line of a call in the manual.
func pageRow(name string, r *callrule.Rule) string {
	right := "`" + strings.ToLower(r.Right.String()) + "`"
	needs := map[callrule.Rule_Scope]string{
		callrule.Rule_AT_SOCKET: "the node's socket", callrule.Rule_ANY_OPERATOR: "a login",
		callrule.Rule_IN_CLUSTER: right + " in the cluster", callrule.Rule_IN_ZONE: right + " in the zone",
	}[r.Scope]
	return fmt.Sprintf("| %s | %s | %s | %s |\n", name, r.May, needs, cmp.Or(r.Action, "none"))
}

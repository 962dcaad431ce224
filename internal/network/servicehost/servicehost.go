// Package servicehost derives a valid host name (RFC 1123) from the name of a service. Strict TLS
// clients need one, because they refuse the underscore in the names of a stack's services.
//
// The host name depends only on the service's name, which is unique in the cluster in any letter
// case. Managers certify the host name and nodes resolve it, so the rule must never change.
//
// Each slot of a service has a slot name below the host name.
//
// Invariants: two names that differ in more than case have different host names. No slot name is a
// host name, or the name of another slot. All these names are Reserved, and the callers give a
// reserved name to nobody else.
package servicehost

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"warden/api"
	"warden/internal/lazy"
)

// Domain ends every host name. ICANN has reserved the top-level domain for private use.
const Domain = "svc.warden.internal"

// mark begins each label that is not a part of a service's name: a hash, or a slot.
const mark = "x--"

var label = lazy.Regexp(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// Of returns the host name of a service. The parts between the underscores become labels in reverse
// order, so shop_api has api.shop.svc.warden.internal. A hyphen could not replace the underscore,
// because shop-api may be another service. If a part cannot be a label, a hash stands for the name.
func Of(service string) string {
	name := strings.ToLower(service)
	parts := strings.Split(name, "_")
	for _, part := range parts {
		// Clients decode a label with "xn--" as Punycode, and refuse it if that fails.
		if !label().MatchString(part) || strings.HasPrefix(part, mark) || strings.HasPrefix(part, "xn--") {
			sum := sha256.Sum256([]byte(name))
			return fmt.Sprintf("%s%x.%s", mark, sum[:16], Domain)
		}
	}
	slices.Reverse(parts)
	return strings.Join(parts, ".") + "." + Domain
}

// OfTask returns the name of the task's slot, such as x--2.api.shop.svc.warden.internal. Without
// the mark, that would be the host name of the service shop_api_2.
func OfTask(t *api.Task) string { return mark + Slot(t) + "." + Of(t.GetServiceName()) }

// Slot returns the task's slot as it is written in names. As in Docker, the node's ID takes the
// place of the number in a global service.
func Slot(t *api.Task) string { return cmp.Or(t.GetOnlyNode(), strconv.FormatUint(t.GetSlot(), 10)) }

// CutSlot splits a lower-case slot name into the slot and the service's host name. ok is false if
// the name cannot be a slot name.
func CutSlot(name string) (slot, host string, ok bool) {
	first, host, _ := strings.Cut(name, ".")
	slot, ok = strings.CutPrefix(first, mark)
	return slot, host, ok && slot != "" && strings.HasSuffix(host, "."+Domain)
}

// Reserved reports whether a DNS name has the labels of Domain. They count in the middle too,
// because a resolver that does not find a name tries it again with each search domain at its end.
func Reserved(name string) bool {
	return strings.Contains("."+strings.ToLower(name)+".", "."+Domain+".")
}

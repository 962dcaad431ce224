package api

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"warden"
)

// Text returns the grant as users type it, such as "deployer:prod,test" or "admin". A grant that
// ends also has its end, as in "admin (until 2031-03-01T14:00:00Z)". Audit records have this text.
func (g *Grant) Text() string {
	text := g.GetRole()
	if len(g.GetZones()) > 0 {
		text += ":" + strings.Join(g.GetZones(), ",")
	}
	if g.GetEndsNs() != 0 {
		text += " (until " + time.Unix(0, g.GetEndsNs()).UTC().Format(time.RFC3339) + ")"
	}
	return text
}

// Compare orders grants as an operator's record does: by role, and then by end.
func (g *Grant) Compare(other *Grant) int {
	return cmp.Or(cmp.Compare(g.GetRole(), other.GetRole()), cmp.Compare(g.GetEndsNs(), other.GetEndsNs()))
}

// GrantsText returns the texts of the grants, separated by spaces, or "none".
func GrantsText(grants []*Grant) string {
	var texts []string
	for _, g := range grants {
		texts = append(texts, g.Text())
	}
	return cmp.Or(strings.Join(texts, " "), "none")
}

// SameGrants reports whether two sorted lists of grants are equal.
func SameGrants(a, b []*Grant) bool {
	return slices.EqualFunc(a, b, func(a, b *Grant) bool { return a.Compare(b) == 0 && slices.Equal(a.GetZones(), b.GetZones()) })
}

// At returns the operator without the grants that have ended at the time ns. It returns o itself
// if none has.
func (o *Operator) At(ns int64) *Operator {
	ended := func(g *Grant) bool { return g.GetEndsNs() != 0 && g.GetEndsNs() <= ns }
	if !slices.ContainsFunc(o.GetGrants(), ended) {
		return o
	}
	left := Shallow(o)
	left.Grants = slices.DeleteFunc(slices.Clone(o.Grants), ended)
	return left
}

// KnownTo returns the operator as the rules of an apply version see it. Older managers ignore the
// end of a grant.
func (o *Operator) KnownTo(applyVersion uint32) *Operator {
	if applyVersion >= warden.GrantsVersion || len(o.LastingGrants()) == len(o.GetGrants()) {
		return o
	}
	o = Clone(o)
	for _, g := range o.Grants {
		g.EndsNs = 0
	}
	return o
}

// LastingGrants returns those grants of the operator that do not end.
func (o *Operator) LastingGrants() []*Grant { return o.At(math.MaxInt64).GetGrants() }

// NextEnd returns the time at which the first grant of the operator ends, or limit if that is
// earlier.
func (o *Operator) NextEnd(limit time.Time) time.Time {
	for _, g := range o.GetGrants() {
		if end := time.Unix(0, g.GetEndsNs()); g.GetEndsNs() != 0 && end.Before(limit) {
			limit = end
		}
	}
	return limit
}

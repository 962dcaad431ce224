package settings

import (
	"maps"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/ca/subject"
	"warden/internal/access/oidcrule"
	"warden/policy"
)

// subjectsMax is the limit of package state, which wardenctl does not import.
const subjectsMax = 16

// Operator has the settings of an api.Operator.
var Operator = Table{
	{Key: "grant", Shape: List, field: "grants", update: "*", value: grants(), widens: addsRight,
		updateHelp: "add a `GRANT`, such as deployer:prod or auditor (repeatable)",
		removeHelp: "remove a `GRANT`; a role without zones is removed in all zones"},
	{Key: "oidc", Shape: List, field: "oidc_bindings", update: "*_oidc_bindings", value: verbatim("stringArray"), widens: adds,
		help:       "add a `BINDING` of claims, such as corp:groups=shop (repeatable)",
		removeHelp: "remove a `BINDING` of claims, and the keys of its logins"},
	{Key: "subject", Shape: List, field: "subjects", update: "*_subjects", value: verbatim("stringArray"), widens: adds,
		help:       "bind a certificate's `SUBJECT` to the operator (repeatable)",
		removeHelp: "remove a `SUBJECT` from the operator"},
}

// grants has one text for each role and zone, and leaves out the grants that end.
func grants() value {
	v := valueOf("stringArray", func(text string) (*api.Grant, error) { return ParseGrant(text), nil }, (*api.Grant).Text)
	v.get = of(func(o *api.Operator) (texts []string) {
		for _, g := range o.LastingGrants() {
			if len(g.Zones) == 0 {
				texts = append(texts, g.Role)
			}
			for _, zone := range g.Zones {
				texts = append(texts, g.Role+":"+zone)
			}
		}
		return texts
	})
	return v
}

// ParseGrant parses ROLE or ROLE:ZONE[,ZONE...]. It does not check the names.
func ParseGrant(text string) *api.Grant {
	role, zones, zoned := strings.Cut(text, ":")
	g := &api.Grant{Role: lower(role)}
	if zoned {
		for zone := range strings.SplitSeq(zones, ",") {
			g.Zones = append(g.Zones, strings.TrimSpace(zone))
		}
	}
	return g
}

// normalizeOperator drops the grants that end. It leaves to the plan whether zones and issuers
// exist.
func normalizeOperator(o *api.Operator) (err error) {
	zones := map[string][]string{}
	for _, g := range o.LastingGrants() {
		if err := checkGrant(g); err != nil {
			return err
		}
		zones[g.Role] = append(zones[g.Role], g.Zones...)
	}
	o.Grants = nil
	for _, role := range slices.Sorted(maps.Keys(zones)) {
		o.Grants = append(o.Grants, &api.Grant{Role: role, Zones: sorted(zones[role])})
	}
	if o.Subjects, err = respell(o.Subjects, subject.Parse, "subjects", subjectsMax); err != nil {
		return err
	}
	o.OidcBindings, err = respell(o.OidcBindings, parseBinding, "bindings", oidcrule.BindingsMax)
	return err
}

// respell returns the texts in their one spelling, sorted, and refuses more than limit.
func respell(texts []string, parse func(string) (string, error), noun string, limit int) (all []string, err error) {
	for _, text := range texts {
		if text, err = parse(text); err != nil {
			return nil, err
		}
		all = append(all, text)
	}
	if all = sorted(all); len(all) > limit {
		return nil, warden.Errorf(warden.CodeTooLarge, "", "%d %s; the limit is %d", len(all), noun, limit)
	}
	return all, nil
}

func parseBinding(text string) (string, error) {
	b, err := oidcrule.ParseBinding(text)
	if err == nil && b.AdmitsAnybody() {
		return "", warden.Hint(invalid("any user of the provider can get a token that matches %s", b),
			"add a claim that names the owner, such as groups or sub for people, and repository_id or project_id for jobs")
	}
	return b.String(), err
}

func checkGrant(g *api.Grant) error {
	switch role, known := policy.RoleNamed(g.Role); {
	case !known:
		var roles []string
		for _, r := range policy.Roles() {
			roles = append(roles, r.Name)
		}
		return warden.Hint(invalid("there is no role %q", warden.Clip(g.Role)),
			"the roles are "+strings.Join(roles, ", ")+`; put quotes around a grant with commas, as in "deployer:prod,test"`)
	case role.Zoned && len(g.Zones) == 0:
		return invalid("the role %s needs a zone, as in %[1]s:prod", g.Role)
	case !role.Zoned && len(g.Zones) > 0:
		return invalid("the role %s applies to the whole cluster, and takes no zone", g.Role)
	}
	for _, zone := range g.Zones {
		if err := warden.CheckName("zone", zone); err != nil {
			return err
		}
	}
	return nil
}

// Package charterwarn finds the ways in which a valid charter protects less than it seems to.
// Signers and managers print the same warnings, each from their own copy of the charter.
//
// The package does no I/O.
package charterwarn

import (
	"fmt"
	"slices"

	"warden/api"
	"warden/guard"
	"warden/internal/namelist"
)

// All returns the warnings about a charter. See OldKey for sealedTo.
func All(c *guard.Charter, sealedTo func(*api.ValueLine) string) []string {
	return append(Thresholds(c), OldKey(c, sealedTo)...)
}

// Thresholds warns if fewer owners than deployers must sign. Owners choose the deployers, so the
// lower of the two thresholds decides how many people can deploy.
func Thresholds(c *guard.Charter) []string {
	owners, deployers := c.Rules().GetOwners().GetThreshold(), c.Rules().GetDeployers().GetThreshold()
	if owners >= deployers {
		return nil
	}
	who := "one owner"
	if owners > 1 {
		who = fmt.Sprintf("%d owners", owners)
	}
	return []string{fmt.Sprintf("zone %[1]s needs %[2]d deployers for a change, but %[3]s can lower that threshold and then deploy alone: "+
		"have at least %[2]d owners with one key each, and run `wardenctl zone update --owner-threshold %[2]d %[1]s`", c.Zone(), deployers, who)}
}

// OldKey warns of the listed secrets that a replaced zone key opens. sealedTo returns the ID of the
// key to which a version is sealed, or "" if the caller lacks the ciphertext.
func OldKey(c *guard.Charter, sealedTo func(*api.ValueLine) string) (warnings []string) {
	current := guard.KeyID(c.Rules().GetKey())
	var newest, older []string
	for _, v := range slices.Backward(c.Values()) { // A secret's newest version comes first.
		alreadyNamed := len(newest) > 0 && newest[len(newest)-1] == v.Name
		if v.Config || alreadyNamed {
			continue
		}
		id := sealedTo(v)
		sealedToReplacedKey := id != "" && id != current
		if !sealedToReplacedKey {
			continue
		}
		isNewest := v == c.Value(false, v.Name, 0)
		if isNewest {
			newest = append(newest, v.Name)
		} else {
			older = append(older, fmt.Sprintf("%s@%d", v.Name, v.Version))
		}
	}
	if len(newest) > 0 {
		warnings = append(warnings, fmt.Sprintf("zone %s has secrets that are still sealed to a replaced zone key, "+
			"so a thief of that key knows them: %s; give each a new value with `wardenctl secret rotate NAME FILE`", c.Zone(), some(newest)))
	}
	if len(older) > 0 {
		warnings = append(warnings, fmt.Sprintf("zone %[1]s lists older versions of secrets that are still sealed to a replaced zone key, "+
			"and tasks can still get them: %[2]s; remove them with `wardenctl zone tidy %[1]s`", c.Zone(), some(older)))
	}
	return warnings
}

// some sorts the names, joins the first few, and counts the rest.
func some(names []string) string { return namelist.Some(slices.Sorted(slices.Values(names)), 5) }

// Package clusterfile reads and writes the cluster's file, which has the settings, zones, issuers
// and operators of a cluster. Fetch gets them from the managers, Format writes them, and Read reads
// them back. Package settings defines the keys and their values, and package clusterplan compares a
// file with a cluster.
//
// Neither a file nor a message about it ever contains a key, a token or a secret.
package clusterfile

import (
	"slices"
	"strconv"
	"strings"

	"warden/api"
)

// The top-level keys of a file.
const (
	ClusterKey   = "cluster"
	SettingsKey  = "settings"
	ZonesKey     = "zones"
	IssuersKey   = "issuers"
	OperatorsKey = "operators"
)

var topKeys = []string{ClusterKey, SettingsKey, ZonesKey, IssuersKey, OperatorsKey}

// hardenedKey is a zone's shorthand for the rules in settings.Hardened.
const hardenedKey = "hardened"

// Setup holds the records that a file describes. Each list is sorted by name.
type Setup struct {
	Cluster   *api.Cluster // never nil; it has the issuers, and an ID unless a file names none
	Zones     []*api.Zone
	Operators []*api.Operator
}

// File is a file that was read without faults.
type File struct {
	Setup
	Name string // for messages: the path, or "standard input"

	lines map[string]int // by pathKey
}

func pathKey(path []string) string { return strings.Join(path, "\x00") }

// Line returns the line of a key, as in Line("zones", "prod", "image"), or 0 if the file lacks it.
func (f *File) Line(path ...string) int { return f.lines[pathKey(path)] }

// Has reports whether the file has a key, as in Has("settings", "autolock").
func (f *File) Has(path ...string) bool { return f.Line(path...) != 0 }

// Place returns FILE:LINE of a key, or else of the nearest key above it, or else FILE.
func (f *File) Place(path ...string) string {
	for len(path) > 0 && !f.Has(path...) {
		path = path[:len(path)-1]
	}
	return place(f.Name, f.Line(path...))
}

func place(name string, line int) string {
	if line == 0 {
		return name
	}
	return name + ":" + strconv.Itoa(line)
}

// Temporary reports whether an operator has grants, and all of them end by themselves. An export
// leaves such an operator out, and an apply must not prune it.
func Temporary(o *api.Operator) bool {
	return len(o.GetGrants()) > 0 && !slices.ContainsFunc(o.Grants, func(g *api.Grant) bool { return g.EndsNs == 0 })
}

package dockerspec

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"warden"
)

// A listSpelling is like a spelling, for a list that has a canonical form as a whole.
type listSpelling[T comparable] struct {
	path      string
	canonical func(entries []T) []T
}

var (
	hostsSpelling     = listSpelling[string]{inContainer + "Hosts", canonicalHosts}
	groupsSpelling    = listSpelling[string]{inContainer + "Groups", func(groups []string) []string { return unique(groups, asIs) }}
	platformsSpelling = listSpelling[swarm.Platform]{placementPath + ".Platforms", func(all []swarm.Platform) []swarm.Platform {
		return formatPlatforms(platformNames(all))
	}}
)

// aliasesSpelling names the list by its entries, because a client can name a network in two ways.
func aliasesSpelling(canonical []string) listSpelling[string] {
	return listSpelling[string]{inTask + "Networks.Aliases[" + strings.Join(canonical, ",") + "]", canonicalAliases}
}

// listSpellingMax bounds the stored spelling of a list, in bytes.
const listSpellingMax = 4096

// respell stores the client's form of a list if it differs from the canonical form.
func (s listSpelling[T]) respell(p *serviceParser, entries []T) {
	text, _ := json.Marshal(entries) // Marshalling strings cannot fail.
	if warden.CheckText("", string(text), listSpellingMax) == nil && !slices.Equal(s.canonical(entries), entries) {
		p.store(s.path, string(text))
	}
}

// spell is the inverse of respell. It ignores a stored spelling that would change the list's
// meaning.
func (s listSpelling[T]) spell(f serviceFormat, canonical []T) []T {
	if !f.has(s.path) {
		return canonical
	}
	var entries []T
	if json.Unmarshal([]byte(f.stored[s.path]), &entries) == nil && slices.Equal(s.canonical(entries), canonical) {
		return entries
	}
	return canonical
}

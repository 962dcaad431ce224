package egress

import (
	"slices"
	"strings"
	"unicode"

	"warden"
)

// These limits bound the list of one zone.
const (
	EntriesMax = 2000
	// RangesMax bounds the ranges of List.Disjoint. An entry with many ports makes several ranges
	// if entries with shorter prefixes have some of these ports.
	RangesMax = 4000
)

// ParseAll parses texts that may each hold several entries, as a file does. Commas and white space
// separate the entries, and # begins a comment. Errors: CodeInvalid.
func ParseAll(texts []string) (all []Rule, err error) {
	const byteOrderMark = '\ufeff'
	for _, text := range texts {
		if strings.HasPrefix(text, "\xff\xfe") || strings.HasPrefix(text, "\xfe\xff") {
			return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the destinations are in UTF-16"), "save them as UTF-8")
		}
		for line := range strings.Lines(text) {
			line, _, _ = strings.Cut(line, "#")
			for entry := range strings.FieldsFuncSeq(line, func(r rune) bool { return r == ',' || r == byteOrderMark || unicode.IsSpace(r) }) {
				rules, err := Parse(entry)
				if err != nil {
					return nil, err
				}
				all = append(all, rules...)
			}
		}
	}
	return all, nil
}

// Change returns a zone's entries after the removals and then the additions, sorted and each once.
// remove and add are read with ParseAll. Errors: CodeInvalid, CodeTooLarge.
func Change(now, remove, add []string) ([]string, error) {
	if len(remove)+len(add) == 0 {
		return now, nil
	}
	gone, err := ParseAll(remove)
	if err != nil {
		return nil, err
	}
	added, err := ParseAll(add)
	if err != nil {
		return nil, err
	}
	isGone := map[string]bool{}
	for _, r := range gone {
		isGone[r.String()] = true
	}
	next := slices.DeleteFunc(slices.Clone(now), func(entry string) bool { return isGone[entry] })
	for _, r := range added {
		next = append(next, r.String())
	}
	slices.Sort(next)
	next = slices.Compact(next)
	return next, Check(next)
}

// Check refuses entries that Change would not return. Errors: CodeInvalid, CodeTooLarge.
func Check(entries []string) error {
	if len(entries) > EntriesMax {
		return warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "the egress list has %d entries; the limit is %d", len(entries), EntriesMax),
			"join addresses into prefixes, and ports into ranges")
	}
	for i, entry := range entries {
		rules, err := Parse(entry)
		if err != nil {
			return err
		}
		if rules[0].String() != entry || i > 0 && entries[i-1] >= entry {
			return warden.Errorf(warden.CodeInvalid, "", "the egress list is not sorted, or misspells %s", rules[0])
		}
	}
	if _, ranges := New(true, entries).Disjoint(); len(ranges) > RangesMax {
		return warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "the overlaps of the egress list cut it into more than %d ranges", RangesMax),
			"if a host needs many ports, list only its address, such as 10.1.2.3")
	}
	return nil
}

package finding

import (
	"cmp"
	"fmt"
	"slices"

	"warden/api"
)

// A List holds findings in the order in which they are shown.
type List []*api.Finding

// Of returns the findings of a status, which may be nil.
func Of(status *api.StatusReply) List { return status.GetFindings() }

// Each returns a finding for each text. It serves the kinds whose texts are also the warnings of
// commands.
func (k *Kind) Each(texts []string) (found List) {
	for _, text := range texts {
		found.Add(k, text)
	}
	return found
}

// Add appends and returns the result of k.New, unless that is nil.
func (l *List) Add(k *Kind, args ...any) *api.Finding {
	f := k.New(args...)
	if f != nil {
		*l = append(*l, f)
	}
	return f
}

// Join appends the findings of other lists.
func (l *List) Join(others ...List) { *l = append(*l, slices.Concat(others...)...) }

// Where returns the findings for which keep is true.
func (l List) Where(keep func(*api.Finding) bool) List {
	return slices.DeleteFunc(slices.Clone(l), func(f *api.Finding) bool { return !keep(f) })
}

// Has reports whether a finding is of the kind.
func (l List) Has(k *Kind) bool {
	return slices.ContainsFunc(l, func(f *api.Finding) bool { return f.GetCode() == k.Code })
}

// Problems returns the findings that make the status unwell.
func (l List) Problems() List { return l.Where(IsProblem) }

// Notes returns the warnings and notes.
func (l List) Notes() List { return l.Where(func(f *api.Finding) bool { return !IsProblem(f) }) }

// Lines returns the whole text of each finding.
func (l List) Lines() (lines []string) {
	for _, f := range l {
		lines = append(lines, Line(f))
	}
	return lines
}

// Sorted returns the findings in the order of their texts.
func (l List) Sorted() List {
	return slices.SortedFunc(slices.Values(l), func(a, b *api.Finding) int { return cmp.Compare(a.Text, b.Text) })
}

// First shortens the problems, and the notes, to about shown findings. A last line counts the
// others; format has one %d for their number. The first finding of each kind always stays, so that
// a flood of one kind hides no other kind and silences no alert.
func (l List) First(shown int, format string) (kept List) {
	for _, part := range []List{l.Problems(), l.Notes()} {
		var omitted List
		seen := map[string]bool{}
		for i, f := range part {
			if i < shown || !seen[f.Code] {
				kept, seen[f.Code] = append(kept, f), true
			} else {
				omitted = append(omitted, f)
			}
		}
		if len(omitted) > 0 {
			kept = append(kept, &api.Finding{Code: omitted[0].Code, Severity: omitted[0].Severity, Text: fmt.Sprintf(format, len(omitted))})
		}
	}
	return kept
}

// Package finding declares everything that Warden can find wrong with a daemon or a cluster. Each
// [Kind] has its code, severity, audience, text, remedies, section of the manual and alert in one
// place. `wardenctl status`, its --production, the dashboard, the gauge warden_findings and the
// page docs/reference/findings.md derive from these declarations.
//
// The package finds nothing itself. The package that knows a subject has a pure function, which
// adds to a [List].
//
// Scripts and alerts rely on codes and texts, so released ones stay. A new kind is a [Problem] only
// if something is broken, because problems fail the CI jobs of users.
package finding

import (
	"cmp"
	"fmt"
	"os"
	"slices"

	"warden/api"
	"warden/internal/namelist"
)

// The severities.
const (
	Problem    = "problem"    // makes the status unwell, and raises an alert
	Warning    = "warning"    // is printed as a note, and raises an alert
	Note       = "note"       // is only printed
	Difference = "difference" // appears only in `status --production`, and fails that command
)

// A Kind is what all findings with one code share.
type Kind struct {
	Code, Severity string

	// AllZones hides the kind from operators who see only some zones. Other kinds are found in the
	// caller's view of the state, so they appear for the objects that the caller sees.
	AllZones bool
	// Hidden keeps the code off the port without authentication, because it tells of a theft or
	// shows a way in.
	Hidden bool

	// Text has placeholders such as $Service, which New fills.
	Text string
	// Detail, Hint and Advice have placeholders too, and continue Text in the finding's advice.
	// They hold what no remedy can say: words that the finder computes, or a step that has no
	// command. New adds the punctuation, and then the remedies that are marked with inLine.
	Detail string // a clause after a colon
	Hint   string // a clause after a semicolon, such as the hint of an error
	Advice string // whole sentences
	// Takes names the last arguments of New, which only remedies use.
	Takes []string
	// Means describes the kind in the manual, if Text does not.
	Means string
	// Remedies begins with the safest one.
	Remedies []Remedy
	// Manual is the page below docs that explains the kind, with the anchor of its section.
	Manual string

	// Alert names the shipped alert about the kind. GeneralAlert fires whenever that one does not.
	Alert string
	// Expiry also lists the finding among the certificates of the status.
	Expiry bool
	// Step is the step of the page "Going to production" that the kind is about, or 0.
	Step int
	// Check is the name that `status --production --accept` takes. It defaults to Code.
	Check string
}

// GeneralAlert is the alert for problems and warnings that have raised no alert of their own.
const GeneralAlert = "WardenFinding"

var kinds []*Kind

func declare(severity, code string, k Kind) *Kind {
	k.Code, k.Severity, k.Check = code, severity, cmp.Or(k.Check, code)
	kinds = append(kinds, &k)
	return &k
}

// Kinds returns all kinds, sorted by code.
func Kinds() []*Kind {
	return slices.SortedFunc(slices.Values(kinds), func(a, b *Kind) int { return cmp.Compare(a.Code, b.Code) })
}

// KindOf returns the kind of f. For a code of a newer release, it returns Other or OtherNote.
func KindOf(f *api.Finding) *Kind {
	if i := slices.IndexFunc(kinds, func(k *Kind) bool { return k.Code == f.GetCode() }); i >= 0 {
		return kinds[i]
	}
	if IsProblem(f) {
		return Other
	}
	return OtherNote
}

// IsProblem reports whether f makes the status unwell.
func IsProblem(f *api.Finding) bool { return f.GetSeverity() == Problem }

// Line returns the whole text of f.
func Line(f *api.Finding) string { return f.GetText() + f.GetAdvice() }

// These placeholders name the objects that a finding is about. They are the keys of its About.
const (
	Node     = "Node" // an ID
	Service  = "Service"
	Task     = "Task" // a name, such as web.1
	Zone     = "Zone"
	Secret   = "Secret"
	Operator = "Operator"
	Key      = "Key" // an ID
	Token    = "Token"
	Issuer   = "Issuer"
)

var subjects = []string{Node, Service, Task, Zone, Secret, Operator, Key, Token, Issuer}

// New returns a finding of the kind. It takes one argument for each placeholder of Text, Detail,
// Hint and Advice, in the order in which the placeholders first appear, and then those of Takes:
//
//   - An *api.Node fills both $Host and $Node.
//   - A []string becomes its first few names. If it is empty, nothing is wrong, and New returns
//     nil.
//   - Any other value is printed as by %v.
func (k *Kind) New(args ...any) *api.Finding {
	values, isEmpty := map[string]string{}, false
	fill := func(name string) string {
		if _, isFilled := values[name]; isFilled || len(args) == 0 {
			return values[name]
		}
		switch arg := args[0].(type) {
		case *api.Node:
			values["Host"], values[Node] = arg.GetHostname(), arg.GetId()
		case []string:
			values[name], isEmpty = namelist.Some(arg, 5), isEmpty || len(arg) == 0
		default:
			values[name] = fmt.Sprint(arg)
		}
		args = args[1:]
		return values[name]
	}
	f := &api.Finding{Code: k.Code, Severity: k.Severity, About: map[string]string{}}
	f.Text = os.Expand(k.Text, fill)
	advise := func(punctuation, words string) {
		if words != "" {
			f.Advice += punctuation + words
		}
	}
	advise(": ", os.Expand(k.Detail, fill))
	advise("; ", os.Expand(k.Hint, fill))
	advise(". ", os.Expand(k.Advice, fill))
	for _, name := range k.Takes {
		fill(name)
	}
	if isEmpty {
		return nil
	}
	for _, r := range k.Remedies {
		if r.isInLine {
			advise(". ", r.Sentence(values))
		}
	}
	for _, name := range subjects {
		if value := values[name]; value != "" {
			f.About[name] = value
		}
	}
	return f
}

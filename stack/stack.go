// Package stack deploys, rolls back and removes stacks. A stack is the set of services, networks,
// secrets and configs that have its name in the label dockerspec.StackLabel. No other record of it
// exists, so the docker command can update or remove a stack that this package has deployed, and
// vice versa.
//
// NewPlan compares what package compose has read with the cluster, has the managers check the
// result, and changes nothing. Plan.Apply makes the changes. A plan depends only on the files and
// the cluster's state, so a deploy that has failed halfway is completed by another deploy.
//
// The package prints nothing. Its texts can quote files and managers, so the caller must escape
// them before it shows them.
package stack

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"warden"
	"warden/api"
	"warden/stack/compose"
)

// Action says what a Change does to its object.
type Action string

// The actions.
const (
	Keep   Action = "keep"
	Create Action = "create"
	Update Action = "update"
	Remove Action = "remove"
)

// Change is what a deploy or a removal does to one object.
type Change struct {
	Action Action
	Kind   api.Kind // a service, network, secret or config
	Name   string
	ID     string   // empty until the object exists
	Zones  []string // where the object is afterwards

	// Fields lists the differences of an update. It has no value of a secret or config, of an
	// environment variable or of a command.
	Fields []Field
	// ReplacesTasks is true for a service that gets new tasks, because of its spec or because of a
	// new version of a secret or config.
	ReplacesTasks bool
	// Warnings holds what the managers said about the change beyond the plan's problems.
	Warnings []string
	// WaitsFor holds the conditions that a waiting deploy needs before this change and all later
	// ones.
	WaitsFor []Dependency

	completes bool // Another service waits for this one to complete.
}

// Noun returns the name of the object's kind, such as "service".
func (c *Change) Noun() string { return noun(c.Kind) }

func noun(kind api.Kind) string { return strings.ToLower(strings.TrimPrefix(kind.String(), "KIND_")) }

// Problem is an error or a warning about a stack.
type Problem struct {
	compose.Problem
	Code warden.Code // empty for a warning
}

// Problems returns the problems of the files alone, sorted as those of a plan are.
func Problems(ofFiles []compose.Problem) []Problem {
	var all []Problem
	for _, p := range ofFiles {
		code := warden.CodeInvalid
		if p.Warning {
			code = ""
		}
		all = append(all, Problem{p, code})
	}
	return sorted(all)
}

// sorted orders problems by their place, with those that have none last, and drops repetitions.
func sorted(all []Problem) []Problem {
	nowhere := func(p Problem) int {
		if p.File == "" {
			return 1
		}
		return 0
	}
	slices.SortFunc(all, func(a, b Problem) int {
		return cmp.Or(nowhere(a)-nowhere(b), cmp.Compare(a.File, b.File), cmp.Compare(a.Line, b.Line), cmp.Compare(a.Key, b.Key), cmp.Compare(a.Text, b.Text))
	})
	return slices.Compact(all)
}

// Errors returns the number of problems that are not warnings.
func Errors(all []Problem) (n int) {
	for _, p := range all {
		if !p.Warning {
			n++
		}
	}
	return n
}

// callsAtOnce bounds the concurrent calls. The leader writes concurrent changes with one sync.
const callsAtOnce = 32

// together runs the jobs concurrently, and returns their errors in the order of the jobs.
func together(jobs []func() error) []error {
	errs := make([]error, len(jobs))
	slots := make(chan struct{}, callsAtOnce)
	var all sync.WaitGroup
	for i, job := range jobs {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			errs[i] = job()
		})
	}
	all.Wait()
	return errs
}

// codeOf returns the code of a call's error.
func codeOf(err error) warden.Code { return warden.CodeOf(api.FromError(err)) }

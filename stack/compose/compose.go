// Package compose reads stack files. It yields the objects of Docker's API that `docker stack
// deploy` would send for them, and knows the line that each field came from. It needs no cluster.
//
// A file becomes a tree of nodes with their positions (yaml.go). Variables are replaced
// (variables.go), and the tree is checked against a table of keys, which also turns short forms
// into long ones (keys.go, check.go). Trees are merged (include.go, merge.go), and the result is
// converted (service.go, objects.go, extension.go). Whether Warden can run a spec is left to
// dockerspec.
//
// The docker command and the Compose specification give some files different meanings. Files that
// use only the docker command's keys have its meaning, and all others that of the specification
// (meaning.go).
//
// Of compose-go, the package links only template and dotenv. compose-go's loader gives other
// objects than the docker command (TestComposeGoIsNotDocker). It stops at the first error, and
// knows lines only for errors of YAML. It also imports a validator that compiles the meta-schemas
// of JSON Schema when a program starts, which would slow every command of wardenctl. Tests compare
// this package with that loader, and its keys with compose-go's schema.
//
// No message contains the value of a variable or the content of a secret.
package compose

import (
	"io"
	"strings"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"warden/api"
)

// Options says what to load.
type Options struct {
	Name     string   // of the stack; if empty, the key `name` of the files
	Files    []string // merged in this order; "-" is Stdin
	Stdin    io.Reader
	Environ  []string // the variables for interpolation, as os.Environ returns them
	EnvFiles []string // files with further variables; Environ takes precedence
	Profiles []string
	// SkipInterpolation leaves variables as they are written. The stack is then good only for YAML.
	SkipInterpolation bool
	// StandIn is an optional name for the stack. It is used if Name is empty and the files give no
	// valid name. It lets a caller check the objects of such files, and does not appear in
	// Stack.YAML.
	StandIn string
}

// Position is a place in a file. Line is 0 if the whole file is meant.
type Position struct {
	File string
	Line int
}

// Problem is an error or a warning about a file.
type Problem struct {
	Position
	Key     string // such as "services.web.privileged"; may be empty
	Text    string
	Hint    string // what to do
	Warning bool
	// Confirm marks a warning about a loss that is hard to notice later. A deploy at a terminal
	// asks before it goes on.
	Confirm bool
}

// Origin says where an object was declared.
type Origin struct {
	Key string // the object's key in the file, without the stack's name

	fields map[string]*node // by field of Docker's spec; "" is the object itself
}

// Locate returns the position and the key in the file that gave a field of Docker's spec its value.
// The field is written as in dockerspec.Finding. For an empty or unknown field, Locate returns the
// nearest enclosing key, or the object's own.
func (o Origin) Locate(field string) (Position, string) {
	if n := o.nearest(field); n != nil {
		return n.at, n.path()
	}
	return Position{}, o.Key
}

// ValueSource names where a secret or config has its value from, such as "the file ./pw.txt".
func (o Origin) ValueSource() string {
	switch n := o.fields["Data"]; {
	case n == nil:
	case n.name == "file":
		return "the file " + n.shown()
	case n.name == "environment":
		return "the variable " + n.shown()
	}
	return "the stack file"
}

// nearest returns the node of a field, or else of the nearest field that encloses it.
func (o Origin) nearest(field string) *node {
	for o.fields[field] == nil && field != "" {
		field = field[:max(0, strings.LastIndexAny(field, ".["))]
	}
	return o.fields[field]
}

// from records that a field has its value from n, and returns n, which may be nil.
func (o Origin) from(field string, n *node) *node {
	if n != nil {
		o.fields[field] = n
	}
	return n
}

func originOf(key string, n *node) Origin { return Origin{Key: key, fields: map[string]*node{"": n}} }

// Stack is the content of the files. Each list is sorted by key. Names include the stack's prefix,
// and a zone from x-warden has become a label.
type Stack struct {
	Name     string
	Services []*Service
	Networks []*Network // only those that a service uses
	Secrets  []*Secret
	Configs  []*Config
	// Inactive holds the names of the services that are left out because their profiles are off.
	Inactive []string

	tree     *node // the merged files
	verbatim bool  // the tree still has its variables
}

// Service is a service of a stack. Its spec names networks, secrets and configs without their IDs.
type Service struct {
	Origin
	Spec swarm.ServiceSpec
	// DependsOn holds the entries of depends_on.
	DependsOn []Dependency
	// Awaited is true if another service waits for this one to complete.
	Awaited bool
	// MayBeJob is true if the files name no mode, and ask for no restart after a success. Spec has
	// the replicated mode even then, because an existing service keeps its mode; see AsJob.
	MayBeJob bool

	extensions []func(*api.ServiceSpec)
}

// Extend applies the service's x-warden keys to spec, which dockerspec.ParseService has returned.
// A setting without a key stays as it is.
func (s *Service) Extend(spec *api.ServiceSpec) {
	if spec.GetTask() == nil {
		return
	}
	for _, extend := range s.extensions {
		extend(spec)
	}
}

// Network is a network of a stack. Of an external network, only the name is set.
type Network struct {
	Origin
	External bool
	Spec     network.CreateRequest
}

// Secret is a secret of a stack. Of an external secret, only the name is set.
type Secret struct {
	Origin
	External bool
	Spec     swarm.SecretSpec
	// Generate is set if the leader makes the value. Spec then has no data.
	Generate *api.SecretRecipe
	// RotateEvery is nil if the files do not say how often the leader generates a new value.
	RotateEvery *time.Duration
	// Made is true if a service makes the secret or has it as its seed. The data or the recipe then
	// gives only the first value, and both may be absent.
	Made bool
}

// Config is a config of a stack. Of an external config, only the name is set.
type Config struct {
	Origin
	External bool
	Spec     swarm.ConfigSpec
}

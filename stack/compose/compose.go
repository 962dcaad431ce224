// Package compose reads stack files. It yields the objects of Docker's API that `docker stack
// deploy` would send for them, and knows the line that each field came from. It needs no cluster.
package compose

import (
	"context"
	"io"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"warden/api"
)

// Options says what to load.
type Options struct {
	Name     string   // of the stack
	Files    []string // merged in this order; "-" is Stdin
	Stdin    io.Reader
	Environ  []string // the variables for interpolation, as os.Environ returns them
	EnvFiles []string // files with further variables; Environ takes precedence
	Profiles []string
	// SkipInterpolation leaves variables as they are written.
	SkipInterpolation bool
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
}

// Origin says where an object was declared.
type Origin struct {
	Key string // the object's key in the file, without the stack's name
}

// Locate returns the position and the key in the file that gave a field of Docker's spec its value.
// The field is written as in dockerspec.Finding. For an empty or unknown field, Locate returns the
// nearest enclosing key, or the object's own.
func (o Origin) Locate(field string) (Position, string) { return Position{}, o.Key }

// Stack is the content of the files. Each list is sorted by key. Names include the stack's prefix,
// and a zone from x-warden has become a label.
type Stack struct {
	Name     string
	Services []*Service
	Networks []*Network // only those that a service uses
	Secrets  []*Secret
	Configs  []*Config
}

// Service is a service of a stack. Its spec names networks, secrets and configs without their IDs.
type Service struct {
	Origin
	Spec swarm.ServiceSpec
}

// Extend applies the service's x-warden keys to spec, which dockerspec.ParseService has returned.
func (s *Service) Extend(spec *api.ServiceSpec) {}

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
}

// Config is a config of a stack. Of an external config, only the name is set.
type Config struct {
	Origin
	External bool
	Spec     swarm.ConfigSpec
}

// YAML returns the merged files with their variables replaced. It contains no value of a secret.
func (s *Stack) YAML() ([]byte, error) { return nil, nil }

// Load reads the files and reports all their problems at once. If some problems are errors, the
// stack has the objects that could be read, so that the caller can check them too, or it is nil.
func Load(ctx context.Context, opt Options) (*Stack, []Problem) { return nil, nil }

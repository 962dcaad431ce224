package docker

import (
	"errors"
	"io/fs"
	"net"
	"strings"

	"warden"
	"warden/internal/lazy"
)

// pipeFolder is where Windows has the named pipes of this machine.
const pipeFolder = `\\.\pipe\`

// isPipe reports whether an address is meant as a named pipe, even if its name is not valid.
func isPipe(address string) bool {
	address = strings.ToLower(strings.ReplaceAll(address, "/", `\`))
	return strings.HasPrefix(address, "npipe:") || strings.HasPrefix(address, pipeFolder)
}

// pipeAddress matches no name with a slash, because ".." would lead out of pipeFolder.
var pipeAddress = lazy.Regexp(`^(?i:npipe:(?://)?)?[/\\]{2}\.[/\\](?i:pipe)[/\\](\w[\w.-]{0,199})$`)

// listenPipe calls create to open the named pipe at an address such as npipe:////./pipe/NAME. It
// also returns the address for DOCKER_HOST. Errors: CodeUsage, CodeInUse, CodeUnsupported,
// CodeUnavailable.
func listenPipe(address string, create func(path string) (net.Listener, error)) (net.Listener, string, error) {
	op := "opening the pipe " + warden.Clip(address)
	match := pipeAddress().FindStringSubmatch(address)
	if match == nil {
		return nil, "", warden.Hint(warden.Errorf(warden.CodeUsage, op, "this is not the address of a pipe on this machine"),
			"write npipe:////./pipe/NAME, with letters, digits, '.', '_' and '-' in the name")
	}
	l, err := create(pipeFolder + match[1])
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		return nil, "", warden.Hint(warden.Errorf(warden.CodeUnsupported, op, "only Windows has named pipes"), "give --socket the path of a file")
	case errors.Is(err, fs.ErrExist), errors.Is(err, fs.ErrPermission):
		// Windows reports either error for a name that is taken.
		return nil, "", warden.Hint(warden.Errorf(warden.CodeInUse, op, "another program has a pipe of this name"),
			"that program may be another user's, so choose another name with --socket")
	case err != nil:
		return nil, "", warden.Recode(warden.CodeUnavailable, op, err)
	}
	return l, "npipe:////./pipe/" + match[1], nil
}

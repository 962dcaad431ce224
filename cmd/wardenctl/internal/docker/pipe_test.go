package docker

import (
	"errors"
	"io/fs"
	"net"
	"testing"

	"warden"
)

// These spellings of a local named pipe all open the same path. A remote or malformed name is a
// usage error, and a pipe that is taken gives [in-use].
func TestListenPipe(t *testing.T) {
	for _, c := range []struct {
		address string
		fails   error
		want    warden.Code
	}{
		{"npipe:////./pipe/prod", nil, ""}, {"npipe://./pipe/prod", nil, ""}, {`\\.\PIPE\prod`, nil, ""}, {"//./pipe/prod", nil, ""},
		{"npipe:////other/pipe/prod", nil, warden.CodeUsage}, {"npipe:////./pipe/", nil, warden.CodeUsage},
		{`\\.\pipe\..\C:\prod`, nil, warden.CodeUsage}, {"npipe:prod", nil, warden.CodeUsage},
		{"npipe:////./pipe/prod", &fs.PathError{Err: fs.ErrPermission}, warden.CodeInUse},
		{"npipe:////./pipe/prod", &fs.PathError{Err: fs.ErrExist}, warden.CodeInUse},
		{"npipe:////./pipe/prod", errors.ErrUnsupported, warden.CodeUnsupported},
	} {
		_, host, err := listenPipe(c.address, func(path string) (net.Listener, error) {
			if path != `\\.\pipe\prod` {
				t.Errorf("listenPipe(%s) creates %s", c.address, path)
			}
			return nil, c.fails
		})
		if !isPipe(c.address) || warden.CodeOf(err) != c.want || err == nil && host != "npipe:////./pipe/prod" {
			t.Errorf("listenPipe(%s) = %q, %v, want the code %q", c.address, host, err, c.want)
		}
	}
	if isPipe("/run/pipe/prod") || isPipe("") {
		t.Error("isPipe(the path of a socket) = true")
	}
}

package mounts

import (
	"os"

	"golang.org/x/sys/unix"

	"warden"
	"warden/taskspec"
)

// openSocket opens the socket that the node has made for the task in place of the mount's source.
// The mount is read-only, which does not keep a program from connecting.
func (s *Source) openSocket() (err error) {
	s.Mount = taskspec.Mount{Type: taskspec.MountBind, Source: s.Mount.Source, Target: s.Target, Socket: s.Socket, ReadOnly: true, NonRecursive: true}
	s.file, err = os.OpenFile(s.Socket, unix.O_PATH|unix.O_NOFOLLOW, 0)
	return warden.Recode(warden.CodeInternal, "", err)
}

// SocketTree returns a detached mount of a socket, as a task gets it for taskspec.Mount.Socket. The
// caller must close it.
func SocketTree(socket string) (*os.File, error) {
	s := &Source{Mount: taskspec.Mount{Source: socket, Socket: socket}}
	if err := s.openSocket(); err != nil {
		return nil, err
	}
	defer s.file.Close()
	return s.Tree(IDs{})
}

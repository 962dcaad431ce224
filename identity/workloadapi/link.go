package workloadapi

import (
	"bytes"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"warden/executor"
	"warden/internal/sensitive"
)

const (
	// the most and longest DNS names take about 36 KB, and the tokens up to 48 KB
	requestMax = 128 << 10
	textMax    = 512 // bytes of a text from the child that reach the daemon's log
)

// separator stands between the fields of a request. No task's ID, PEM, JSON or token
// contains it.
var separator = []byte{0}

// link is one end of the connection between the daemon and the child. The daemon sends a request as
// one packet, and waits for the answer. The answer is the separator, followed by a reason if the
// child refuses. Both ends run the same binary, so the format needs no version.
type link struct{ *net.UnixConn }

// request tells the child the state of one task. The zero value changes nothing.
type request struct {
	task     string
	files    []byte   // from encodeFiles; empty if the task is dropped
	listener *os.File // nil if the task keeps its socket
}

// encodeFiles joins the SVID, the bundle, the key set, the tokens and the key. parseCredentials
// reads the result.
func encodeFiles(f executor.IdentityFiles) sensitive.Bytes {
	key := reveal(f.Key)
	defer clear(key)
	tokens := []byte(strings.Join(slices.Collect(maps.Values(f.Tokens)), " "))
	return sensitive.New(bytes.Join([][]byte{f.SVID, f.Bundle, f.KeySet, tokens, key}, separator))
}

// reveal returns a copy that the caller must clear. It returns nil if b was wiped.
func reveal(b sensitive.Bytes) (plain []byte) {
	_ = b.Use(func(p []byte) error {
		plain = bytes.Clone(p)
		return nil
	})
	return plain
}

func newLink() (l link, childEnd *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return link{}, nil, err
	}
	own := os.NewFile(uintptr(fds[0]), "link")
	defer own.Close()
	if l, err = openLink(own); err != nil {
		unix.Close(fds[1])
		return link{}, nil, err
	}
	return l, os.NewFile(uintptr(fds[1]), "link"), nil
}

func openLink(f *os.File) (link, error) {
	c, err := net.FileConn(f)
	if err != nil {
		return link{}, err
	}
	u, ok := c.(*net.UnixConn)
	if !ok {
		c.Close()
		return link{}, fmt.Errorf("%s is not a Unix socket", f.Name())
	}
	return link{u}, nil
}

// call sends a request and waits for the answer. A refusal concerns only the request's task. After
// an error, the link is useless.
func (l link) call(r *request, timeout time.Duration) (refusal, err error) {
	packet := slices.Concat([]byte(r.task), separator, r.files)
	defer clear(packet)
	var rights []byte
	if r.listener != nil {
		// The duplicate stays valid if the task is dropped during the call.
		raw, err := r.listener.SyscallConn()
		fd := -1
		if err != nil || raw.Control(func(own uintptr) { fd, err = unix.FcntlInt(own, unix.F_DUPFD_CLOEXEC, 0) }) != nil {
			return nil, nil // The socket was dropped or replaced, so another request follows.
		}
		if err != nil {
			return nil, fmt.Errorf("duplicating a socket: %w", err)
		}
		defer unix.Close(fd)
		rights = unix.UnixRights(fd)
	}
	_ = l.SetDeadline(time.Now().Add(timeout))
	// A truncated request lacks its key, so the child refuses the files.
	if _, _, err := l.WriteMsgUnix(packet[:min(len(packet), requestMax)], rights, nil); err != nil {
		return nil, fmt.Errorf("sending a request: %w", err)
	}
	answer := make([]byte, textMax)
	n, err := l.Read(answer)
	if err != nil {
		return nil, fmt.Errorf("waiting for an answer: %w", err)
	}
	if n > len(separator) {
		return fmt.Errorf("the process of the API answered %q", answer[len(separator):n]), nil
	}
	return nil, nil
}

// answer passes each request to apply, until the link fails. A request is valid only during the
// call of apply.
func (l link) answer(apply func(request) error) error {
	packet, control := make([]byte, requestMax), make([]byte, unix.CmsgSpace(4))
	for {
		n, controlBytes, flags, _, err := l.ReadMsgUnix(packet, control)
		if err != nil {
			return err
		}
		if flags&unix.MSG_CTRUNC != 0 {
			return fmt.Errorf("receiving a socket: %w", unix.EMFILE)
		}
		task, files, _ := bytes.Cut(packet[:n], separator)
		r := request{task: string(task), files: files}
		if messages, _ := unix.ParseSocketControlMessage(control[:controlBytes]); len(messages) > 0 {
			if fds, _ := unix.ParseUnixRights(&messages[0]); len(fds) > 0 {
				r.listener = os.NewFile(uintptr(fds[0]), "socket")
			}
		}
		answer := separator
		if refusal := apply(r); refusal != nil {
			answer = slices.Concat(separator, []byte(refusal.Error()))
		}
		clear(packet[:n])
		if r.listener != nil {
			r.listener.Close()
		}
		if _, err := l.Write(answer); err != nil {
			return err
		}
	}
}

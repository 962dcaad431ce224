package process

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// socketPair returns the ends of a socket over which a supervisor and an init pass files.
func socketPair() (ours, theirs *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	return os.NewFile(uintptr(fds[0]), "files"), os.NewFile(uintptr(fds[1]), "files"), nil
}

// sendFiles sends the files in one message. Some of them may be nil, but not all.
func sendFiles(to int, files ...*os.File) error {
	var has []byte
	var fds []int
	for _, f := range files {
		if f == nil {
			has = append(has, 0)
			continue
		}
		has, fds = append(has, 1), append(fds, int(f.Fd()))
	}
	return os.NewSyscallError("sendmsg", unix.Sendmsg(to, has, unix.UnixRights(fds...), nil, 0))
}

// receiveFiles is the inverse of sendFiles.
func receiveFiles(from int, into ...**os.File) error {
	has, rights := make([]byte, len(into)), make([]byte, unix.CmsgSpace(4*len(into)))
	n, rn, _, _, err := unix.Recvmsg(from, has, rights, unix.MSG_CMSG_CLOEXEC)
	if err != nil {
		return os.NewSyscallError("recvmsg", err)
	}
	messages, err := unix.ParseSocketControlMessage(rights[:rn])
	if err != nil || n != len(into) || len(messages) != 1 {
		return errors.Join(err, errors.New("the message does not have the expected files"))
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	for i, f := range into {
		if has[i] == 1 && len(fds) > 0 {
			*f, fds = os.NewFile(uintptr(fds[0]), "passed"), fds[1:]
		}
	}
	return err
}

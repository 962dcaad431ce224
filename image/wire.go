//go:build linux

package image

// This file has the messages between a daemon and its download process. The first call on the link
// carries the target. Each later call carries a job as JSON, and a socket for that job alone. On
// the socket, the daemon sends the job's input. The process sends frames with the output, and then
// one frame with the outcome. Both run the same binary, so the messages need no version.

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/backoff"
	"warden/internal/imageref"
	"warden/internal/sensitive"
)

// sentTarget is the first line of a target's message. The password follows outside of the JSON, so
// that the encoder keeps no copy.
type sentTarget struct {
	target
	User string
}

func formatTarget(t target) []byte {
	data, _ := json.Marshal(sentTarget{t, t.login.User}) // A target has only strings and numbers.
	data = append(data, '\n')
	// This fails only if there is no password.
	_ = t.login.Password.Use(func(b []byte) error { data = append(data, b...); return nil })
	return data
}

func parseTarget(data []byte) (target, error) {
	var t sentTarget
	line, password, _ := bytes.Cut(data, []byte("\n"))
	err := json.Unmarshal(line, &t)
	t.login = sensitive.Login{User: t.User, Password: sensitive.New(bytes.Clone(password))}
	return t.target, err
}

// jobSockets returns the two ends of a job's socket.
func jobSockets() (daemon, process *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	// A larger buffer only saves time: the process decompresses while the daemon writes files.
	_ = unix.SetsockoptInt(fds[1], unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 1<<20)
	return os.NewFile(uintptr(fds[0]), "socket"), os.NewFile(uintptr(fds[1]), "socket"), nil
}

// closeWrite ends the input of a job, unless the socket is closed.
func closeWrite(socket *os.File) {
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.Shutdown(int(fd), unix.SHUT_WR) })
	}
}

// A frame begins with four bytes, which have its size, from 1 to frameMax, and the flag lastFrame.
const (
	frameMax  = 128 << 10
	lastFrame = 1 << 31
)

// frameWriter writes frames with the given flags.
type frameWriter struct {
	to    io.Writer
	flags uint32
}

func (w frameWriter) Write(b []byte) (int, error) {
	for frame := range slices.Chunk(b, frameMax) {
		if err := binary.Write(w.to, binary.BigEndian, w.flags|uint32(len(frame))); err != nil {
			return 0, err
		}
		if _, err := w.to.Write(frame); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

// frameReader reads the frames of an untrusted process.
type frameReader struct {
	socket *os.File
	in     *bufio.Reader
	left   int // unread bytes of the current frame
}

func newFrameReader(socket *os.File) *frameReader {
	return &frameReader{socket: socket, in: bufio.NewReaderSize(socket, 32<<10)}
}

// read returns either output, or the job's outcome, or an error for which the process is to blame.
func (r *frameReader) read(b []byte) (n int, end *outcome, err error) {
	if r.left == 0 {
		_ = r.socket.SetReadDeadline(time.Now().Add(childTimes.output)) // or else the read fails
		var head uint32
		if err := binary.Read(r.in, binary.BigEndian, &head); err != nil {
			return 0, nil, err
		}
		if r.left = int(head &^ lastFrame); r.left == 0 || r.left > frameMax {
			return 0, nil, errors.New("a frame has a wrong size")
		}
		if head&lastFrame != 0 {
			end = &outcome{}
			if json.NewDecoder(io.LimitReader(r.in, int64(r.left))).Decode(end) != nil || !slices.Contains(outcomeCodes, end.Code) {
				return 0, nil, errors.New("the last frame is malformed")
			}
			return 0, end, nil
		}
	}
	n, err = r.in.Read(b[:min(len(b), r.left)])
	r.left -= n
	return n, nil, err
}

// outcome says how a job has ended. It has all that callers read from an error.
type outcome struct {
	Code              warden.Code // "" after a success
	Text, Hint        string
	Missing, Download bool // the error wraps imageref.ErrMissing, or ErrDownload

	Pause, Limit bool // the error is a backoff.Failure, with this Limit and After
	After        time.Duration
}

// outcomeCodes lists the codes that a job can end with.
var outcomeCodes = []warden.Code{"", warden.CodeInvalid, warden.CodeTooLarge, warden.CodeCorrupt, warden.CodeUnsupported,
	warden.CodeNotFound, warden.CodeDenied, warden.CodeUnauthentic, warden.CodeUnavailable, warden.CodeTimeout, warden.CodeInternal}

// outcomeTextMax limits the bytes of the text and of the hint.
const outcomeTextMax = 1000

func outcomeOf(err error) outcome {
	if err == nil {
		return outcome{}
	}
	o := outcome{Code: warden.CodeOf(err), Text: printable(err.Error(), outcomeTextMax), Hint: warden.HintOf(err),
		Missing: errors.Is(err, imageref.ErrMissing), Download: errors.Is(err, ErrDownload)}
	if f, ok := errors.AsType[*backoff.Failure](err); ok {
		o.Pause, o.Limit, o.After = true, f.Limit, f.After
	}
	return o
}

// result returns the job's error, or io.EOF after a success.
func (o *outcome) result() error {
	if o.Code == "" {
		return io.EOF
	}
	err := &warden.Error{Code: o.Code, Err: o, HintText: printable(o.Hint, outcomeTextMax)}
	if o.Pause {
		return &backoff.Failure{Err: err, Limit: o.Limit, After: o.After, Retry: o.Limit}
	}
	return err
}

func (o *outcome) Error() string { return printable(o.Text, outcomeTextMax) }

func (o *outcome) Is(err error) bool {
	return o.Missing && err == imageref.ErrMissing || o.Download && err == ErrDownload
}

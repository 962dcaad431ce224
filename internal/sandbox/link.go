package sandbox

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"time"
	"unicode"

	"golang.org/x/sys/unix"
)

const (
	fromChildMax = 16 << 20         // bytes in a message that a parent accepts
	filesMax     = 64               // files in a message
	textMax      = 512              // bytes of a child's text that reach an error
	answerTime   = 15 * time.Second // the default of Link.Timeout
)

// A Message is a request or an answer. Files pass only from a parent to its child.
type Message struct {
	Data  []byte
	Files []*os.File
}

func (m Message) closeFiles() {
	for _, f := range m.Files {
		f.Close()
	}
}

// A Refusal is the failure of one call. After any other error, a link is useless.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// ErrFileClosed refuses a call with a file that another goroutine has closed.
const ErrFileClosed = Refusal("a file of the request is closed")

// IsRefusal reports whether err is a Refusal.
func IsRefusal(err error) bool {
	_, is := errors.AsType[Refusal](err)
	return is
}

// header precedes the data of a message. Both ends run the same binary, so it needs no version.
type header struct {
	Kind   uint32
	Serial uint32 // an answer repeats that of its request
	Size   uint32 // of the data
}

const headerSize = 12

// These are the kinds of messages.
const (
	plain   = iota
	refusal // an answer whose data is the text of an error
	probe   // a request that the link answers by itself
)

// A Link is one end of a connection between a parent and its child. One end calls, and the other
// answers.
type Link struct {
	// Timeout limits each call. Change it only while no call runs.
	Timeout time.Duration

	conn     *net.UnixConn
	isParent bool

	mu     sync.Mutex // held during a call; guards serial
	serial uint32
}

// Pair returns the parent's end of a new link, and the file from which the child opens its end.
func Pair() (l *Link, childEnd *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	own, childEnd := os.NewFile(uintptr(fds[0]), "link"), os.NewFile(uintptr(fds[1]), "link")
	defer own.Close()
	if l, err = Open(own); err != nil {
		childEnd.Close()
		return nil, nil, err
	}
	l.isParent = true
	return l, childEnd, nil
}

// Open returns the child's end of a link. The caller still has to close f.
func Open(f *os.File) (*Link, error) {
	c, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}
	u, ok := c.(*net.UnixConn)
	if !ok {
		c.Close()
		return nil, fmt.Errorf("%s is not a Unix socket", f.Name())
	}
	return &Link{conn: u, Timeout: answerTime}, nil
}

// Close ends the link, and any call that runs.
func (l *Link) Close() { l.conn.Close() }

// Call sends a request and returns its answer. The caller owns the files of both. Concurrent calls
// run one after the other.
func (l *Link) Call(request Message) (Message, error) { return l.call(plain, request) }

// Probe returns an error unless the other end answers in time, and has sent nothing unasked.
func (l *Link) Probe() error {
	_, err := l.call(probe, Message{})
	return err
}

func (l *Link) call(kind uint32, request Message) (Message, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.serial++
	_ = l.conn.SetDeadline(time.Now().Add(l.Timeout))
	if err := l.send(header{Kind: kind, Serial: l.serial}, request); err != nil {
		return Message{}, fmt.Errorf("sending a request: %w", err)
	}
	h, answer, err := l.receive()
	switch {
	case err != nil:
		return Message{}, fmt.Errorf("waiting for an answer: %w", err)
	case h.Serial != l.serial:
		answer.closeFiles()
		return Message{}, errors.New("a message arrived that was not asked for")
	case h.Kind == refusal:
		return Message{}, Refusal(Text(answer.Data))
	}
	return answer, nil
}

// Text returns a child's text as one short line that is safe for logs and terminals.
func Text(text []byte) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, string(text[:min(len(text), textMax)]))
}

// Answer passes each request to handle, until the link fails. An error of handle reaches the caller
// as a Refusal. After each call, Answer wipes the request's data, and closes the files of the
// request and of the answer. To keep a file of the request, set its entry to nil.
func (l *Link) Answer(handle func(request Message) (Message, error)) error {
	for {
		if err := l.answerOne(handle); err != nil {
			return err
		}
	}
}

func (l *Link) answerOne(handle func(Message) (Message, error)) error {
	h, request, err := l.receive()
	if err != nil {
		return err
	}
	defer clear(request.Data)
	var answer Message
	if h.Kind != probe {
		answer, err = handle(request)
	}
	request.closeFiles()
	defer answer.closeFiles()
	if err != nil {
		return l.send(header{Kind: refusal, Serial: h.Serial}, Message{Data: []byte(err.Error())})
	}
	return l.send(header{Serial: h.Serial}, answer)
}

func (l *Link) send(h header, m Message) error {
	h.Size = uint32(len(m.Data))
	head, _ := binary.Append(nil, binary.NativeEndian, h) // a header has a fixed size
	err := withDescriptors(m.Files, nil, func(fds []int) (err error) {
		var rights []byte
		if len(fds) > 0 {
			rights = unix.UnixRights(fds...)
		}
		_, _, err = l.conn.WriteMsgUnix(head, rights, nil)
		return err
	})
	if err == nil && len(m.Data) > 0 {
		_, err = l.conn.Write(m.Data)
	}
	return err
}

// withDescriptors calls use with fds and the descriptors of files, which stay open meanwhile.
// Unlike File.Fd, it does not make a file blocking.
func withDescriptors(files []*os.File, fds []int, use func([]int) error) error {
	if len(files) == 0 {
		return use(fds)
	}
	raw, err := files[0].SyscallConn()
	if err != nil || raw.Control(func(fd uintptr) { err = withDescriptors(files[1:], append(fds, int(fd)), use) }) != nil {
		return ErrFileClosed
	}
	return err
}

func (l *Link) receive() (h header, m Message, err error) {
	head, got := make([]byte, headerSize), 0
	if !l.isParent { // A plain read makes the kernel discard the files.
		got, m.Files, err = l.readWithFiles(head)
	}
	if err == nil {
		_, err = io.ReadFull(l.conn, head[got:])
	}
	_, _ = binary.Decode(head, binary.NativeEndian, &h) // head has the right size
	if err == nil && l.isParent && h.Size > fromChildMax {
		err = fmt.Errorf("a message has %d bytes, and the limit is %d", h.Size, fromChildMax)
	}
	if err == nil {
		m.Data = make([]byte, h.Size)
		_, err = io.ReadFull(l.conn, m.Data)
	}
	if err != nil {
		m.closeFiles()
	}
	return h, m, err
}

// readWithFiles may return files together with an error.
func (l *Link) readWithFiles(p []byte) (n int, files []*os.File, err error) {
	control := make([]byte, unix.CmsgSpace(4*filesMax))
	n, controlBytes, flags, _, err := l.conn.ReadMsgUnix(p, control)
	if err != nil {
		return 0, nil, err
	}
	if messages, _ := unix.ParseSocketControlMessage(control[:controlBytes]); len(messages) > 0 {
		fds, _ := unix.ParseUnixRights(&messages[0])
		for _, fd := range fds {
			files = append(files, os.NewFile(uintptr(fd), "a file from the parent"))
		}
	}
	if flags&unix.MSG_CTRUNC != 0 {
		err = fmt.Errorf("receiving a file: %w", unix.EMFILE)
	}
	return n, files, err
}

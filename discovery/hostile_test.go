package discovery

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/test/backend"
)

func wantHarmless(t *testing.T, what string, s *Source) {
	t.Helper()
	got, err := s.Find(t.Context())
	if err == nil || !warden.Printable(err.Error()) || len(err.Error()) > 2*errorMax || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("%s: Find(%s) = %q, %q, want a short and printable error without the secret", what, s, got, err)
	}
}

// A server that redirects, never ends its reply or sends garbage causes a short, printable error
// without the password. No redirect is followed.
func TestHostileHTTPServers(t *testing.T) {
	t.Parallel()
	elsewhere, _ := backend.Serve(t, func(net.Conn) { t.Error("a redirect was followed") })
	for what, answer := range map[string]struct{ first, forEver string }{
		"a redirect":        {"HTTP/1.1 307 Temporary Redirect\r\nLocation: http://" + elsewhere + "/\r\n\r\n", ""},
		"an endless body":   {"HTTP/1.1 200 OK\r\n\r\n[", strings.Repeat(" ", 4096)},
		"an endless header": {"HTTP/1.1 200 OK\r\nX: ", strings.Repeat("x", 4096)},
		"escape sequences":  {"HTTP/1.1 500 \x1b[2J\r\n\r\n\x1b]0;x\a\u202e hunter2\nlevel=INFO" + strings.Repeat("x", 9000), ""},
		"no HTTP":           {"\x1b[2J hunter2\r\n", ""},
		"other JSON":        {"HTTP/1.1 200 OK\r\n\r\n\"hunter2\"", ""},
	} {
		server, _ := backend.Serve(t, func(c net.Conn) {
			if r, err := http.ReadRequest(bufio.NewReader(c)); err == nil {
				io.Copy(io.Discard, r.Body)
			}
			for _, err := io.WriteString(c, answer.first); err == nil && answer.forEver != ""; {
				_, err = io.WriteString(c, answer.forEver)
			}
		})
		for _, scheme := range []string{"consul", "etcd"} {
			wantHarmless(t, what, source(t, scheme+"://"+server, env{"CONSUL_HTTP_TOKEN": "hunter2", "ETCDCTL_USER": "u:hunter2"}))
		}
	}
}

// Without zkGuard, each of these answers makes the client panic or allocate gigabytes.
func TestHostileZooKeepers(t *testing.T) {
	t.Parallel()
	frame := func(numbers ...uint32) []byte {
		return must(binary.Append(nil, binary.BigEndian, append([]uint32{4 * uint32(len(numbers))}, numbers...)))
	}
	welcome := frame(0, 30000, 0, 1, 0)
	for what, answers := range map[string][][]byte{
		"a huge greeting":     {{0xff, 0xff, 0xff, 0xff}},
		"a huge password":     {frame(0, 30000, 0, 1, 1<<31-1)},
		"no timeout":          {frame(0, 0, 0, 1, 0)},
		"a short frame":       {welcome, frame(1)},
		"billions of entries": {welcome, frame(1, 0, 0, 0, 1<<32-1)},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			server, _ := backend.Serve(t, func(c net.Conn) {
				for _, answer := range answers {
					var size uint32
					binary.Read(c, binary.BigEndian, &size)
					io.CopyN(io.Discard, c, int64(size))
					c.Write(answer)
				}
				backend.Tarpit(c)
			})
			wantHarmless(t, what, source(t, "zk://"+server, nil))
		})
	}
}

func TestHangingServersTimeOut(t *testing.T) {
	t.Parallel()
	server, _ := backend.Serve(t, backend.Tarpit)
	for _, scheme := range []string{"consul", "etcd", "zk", "etcd+https"} {
		s := source(t, scheme+"://"+server, nil)
		s.timing.server = 50 * time.Millisecond
		if _, err := s.Find(t.Context()); warden.CodeOf(err) != warden.CodeTimeout {
			t.Errorf("Find(%s) = %v, want [timeout]", s, err)
		}
	}
}

// overdue is a context whose deadline has passed, but whose timer has not fired yet.
type overdue struct{ context.Context }

func (overdue) Deadline() (time.Time, bool) { return time.Unix(1, 0), true }

func TestADialThatNoticesTheDeadlineFirstTimesOut(t *testing.T) {
	s := servers{addresses: []string{"a:1", "b:1", "c:1"}, timing: &timing{server: time.Minute}}
	err := s.ask(overdue{t.Context()}, func(context.Context, string) error { return os.ErrDeadlineExceeded })
	if warden.CodeOf(err) != warden.CodeTimeout || s.first.Load() != 1 {
		t.Errorf("ask() = %v with server %d next, want [timeout] with server 1", err, s.first.Load())
	}
}

func TestASecretInPlaceOfAPathIsNotPrinted(t *testing.T) {
	server, _ := backend.Serve(t, backend.Tarpit)
	wantHarmless(t, "a token as a path", source(t, "consul://"+server, env{"CONSUL_HTTP_TOKEN_FILE": "hunter2"}))
}

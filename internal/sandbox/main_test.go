package sandbox

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"warden/test/leaktest"
)

// The children of these tests follow orders; see obey.
var (
	obedient = &Program{Kind: &Kind{Verb: "test-obedient", Name: "a test", User: firstUser}, Serve: obey}
	strict   = &Program{Kind: &Kind{Verb: "test-strict", Name: "a strict test", User: firstUser, Strict: true}, Serve: obey}
)

func TestMain(m *testing.M) {
	for _, p := range append(probes, obedient, strict) {
		p.Main(os.Args)
	}
	leaktest.Main(m)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func needRoot(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can isolate the child")
	}
}

func start(t *testing.T, p *Program) *Child {
	t.Helper()
	c, err := p.Start(Options{})
	if err != nil {
		t.Fatalf("Start() = %v", err)
	}
	t.Cleanup(func() { _ = c.Stop(); setFault(p.Kind, nil) })
	return c
}

// obey does what each request says. It repeats a request that it does not know.
func obey(parent *Link) error {
	flood := func(w io.Writer, b byte) {
		for block := strings.Repeat(string([]byte{b}), 4096); ; {
			_, _ = io.WriteString(w, block)
		}
	}
	return parent.Answer(func(m Message) (Message, error) {
		switch string(m.Data) {
		case "exit":
			unix.Exit(3)
		case "hang":
			for {
				_, _ = unix.Ppoll(nil, nil, nil)
			}
		case "flood the output":
			go flood(os.Stderr, 'x')
		case "flood the link with small messages":
			go flood(parent.conn, 0)
		case "flood the link with large messages":
			go flood(parent.conn, 0xff)
		case "refuse":
			return Message{}, errors.New("no\n\x1b[2J" + strings.Repeat("!", 1<<20))
		case "greet":
			fmt.Fprint(m.Files[0], "hello")
			back := m.Files[0]
			m.Files[0] = nil
			return Message{Files: []*os.File{back}}, nil
		}
		return Message{Data: m.Data}, nil
	})
}

package sandbox

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
)

// A link behaves the same whether the child is a process or a goroutine.
func TestLink(t *testing.T) {
	for _, p := range []*Program{obedient, {Kind: obedient.Kind, Serve: obey}} {
		c := start(t, p)
		r, w, err := os.Pipe()
		must(0, err)
		greet := Message{Data: []byte("greet"), Files: []*os.File{w}}
		if answer := must(c.Call(greet)); len(answer.Files) > 0 {
			t.Fatal("the parent took a file from its child")
		}
		w.Close()
		if got := string(must(io.ReadAll(r))); got != "hello" {
			t.Errorf("the child wrote %q to the file, want hello", got)
		}
		r.Close()
		if _, err := c.Call(greet); !errors.Is(err, ErrFileClosed) {
			t.Errorf("Call(a closed file) = %v, want ErrFileClosed", err)
		}
		_, err = c.Call(Message{Data: []byte("refuse")})
		if !IsRefusal(err) || len(err.Error()) > textMax || strings.ContainsAny(err.Error(), "\n\x1b") {
			t.Errorf("Call(refuse) = %.600q, want a refusal in one short line", err)
		}
		large := bytes.Repeat([]byte("0123456789"), 1<<18)
		if !bytes.Equal(must(c.Call(Message{Data: large})).Data, large) {
			t.Error("a large message came back changed")
		}
	}
}

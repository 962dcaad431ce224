package ui

import (
	"errors"
	"io"
	"testing"

	"warden"
)

func TestPrintReturnsFailedWrite(t *testing.T) {
	from, to := io.Pipe()
	from.Close()
	c := &Console{Stdout: &CheckedWriter{W: to}}
	for name, err := range map[string]error{"Printf": c.Printf("x"), "Println": c.Println("x")} {
		if warden.CodeOf(err) != warden.CodeInternal || !errors.Is(err, io.ErrClosedPipe) || err.Error() == io.ErrClosedPipe.Error() {
			t.Errorf("%s(x) into a closed pipe = %v, want the error of WriteFailed", name, err)
		}
	}
}

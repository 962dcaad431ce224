package runner

import (
	"testing"

	"warden"
	"warden/executor"
)

// A runner of an older version hangs up on a request without a command.
func TestCopyWithAnOldRunner(t *testing.T) {
	dir := t.TempDir()
	l, err := listen(dir, socketFile)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go accept(l, func(l *link) { // ends with the listener
		defer l.Close()
		if r, _ := l.receiveRequest(); len(r.Args) > 0 {
			t.Errorf("an old runner would run %q", r.Args)
		}
	})
	if err := Copy(t.Context(), dir, executor.Copy{Path: "/etc"}); warden.CodeOf(err) != warden.CodeUnsupported {
		t.Errorf("Copy() = %v, want [%s]", err, warden.CodeUnsupported)
	}
}

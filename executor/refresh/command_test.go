package refresh

import (
	"context"
	"io"
	"testing"
	"testing/synctest"

	"warden/executor"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// hanging is a task whose commands never end.
type hanging struct{}

func (hanging) Exec(ctx context.Context, c executor.Command) (executor.Exit, error) {
	_, _ = io.WriteString(c.Stderr, "connecting")
	<-ctx.Done()
	return executor.Exit{}, ctx.Err()
}

// Package conformance has the cases with real tasks, which cannot wait for the time limit.
func TestACommandHasATimeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Command{Identity: Identity{Dir: t.TempDir()}, Task: hanging{}}
		if err := tell(t.Context(), Init{}, []string{executor.SignalReload}, c.Identity.Dir); err != nil {
			t.Fatal(err)
		}
		want := executor.ReloadFailure{Reason: "killed after 30s", Output: "connecting"}
		if got, err := c.Reload(t.Context(), []string{"CMD", "hang"}); got != want || err != nil {
			t.Errorf("Reload() = %+v, %v, want %+v", got, err, want)
		}
	})
}

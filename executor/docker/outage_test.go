package docker_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/taskspec"
)

// A job that exits with 0 while its engine hangs counts as a success, however long the engine
// hangs. Stop returns meanwhile.
func TestJobEndsWhileTheEngineHangs(t *testing.T) {
	t.Parallel()
	for name, live := range map[string]bool{"plain": false, "live-restore": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			own := newEngine(t, live)
			own.run(t)
			e := own.executor(t, tasksDir(t))
			job, server := polite(t, e, "exit 0", limit), polite(t, e, "sleep 2; exit 0", limit)
			own.hang(t)
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			// Stop returns after all timeouts of the engine's calls, also those for the job.
			err := errors.Join(job.(executor.Signaller).Signal(ctx, "SIGUSR1"), server.Stop(ctx, executor.OwnGrace))
			if err := errors.Join(err, unix.Kill(own.pid, unix.SIGCONT)); err != nil {
				t.Fatal(err)
			}
			if exit := wait(t, job); exit.Interrupted || exit.Code != 0 || exit.Error != "" {
				t.Errorf("the job ended with %+v, want success", exit)
			}
		})
	}
}

// A task that ended with its engine sheds its layer when the engine is back.
func TestShedAfterTheEngineReturns(t *testing.T) {
	t.Parallel()
	own := newEngine(t, false)
	own.run(t)
	task := start(t, own.executor(t, tasksDir(t)), executor.Spec{Program: taskspec.Program{Network: taskspec.NetworkNone,
		Container: taskspec.Container{Confinement: taskspec.ConfinementOrdinary},
		Command:   script(`perl -e 'print "x" x 2e6' >/x; echo ready; exec sleep 600`)}})
	firstLine(t, task)
	own.halt(t, unix.SIGTERM)
	wait(t, task)
	warden.Sleep(t.Context(), 4*time.Second) // the first attempt fails after 3 s
	own.run(t)
	await(t, time.Minute, func() error {
		if len(own.containers(t, task.ID())) > 0 {
			return errors.New("the ended task still has its container")
		}
		return nil
	})
}

package testcluster

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestAWrittenProgramStartsAtOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "program")
	script := []byte("#!/bin/sh\nexit\n" + strings.Repeat("\n", 1<<20))
	BesideForks(t, func() error {
		if err := WriteProgram(path, script); err != nil {
			return err
		}
		return exec.Command(path).Run()
	})
}

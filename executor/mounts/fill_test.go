package mounts

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"warden/test/testcluster"
)

func TestAProgramInANewVolumeStartsAtOnce(t *testing.T) {
	image, imageErr := os.OpenRoot(t.TempDir())
	volume, volumeErr := os.OpenRoot(t.TempDir())
	if err := errors.Join(imageErr, volumeErr); err != nil {
		t.Fatal(err)
	}
	defer image.Close()
	defer volume.Close()
	if err := image.WriteFile("program", []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	same := func(uid, gid int) (int, int) { return uid, gid }
	testcluster.BesideForks(t, func() error {
		return errors.Join(fill(volume, image, same, true), exec.Command(filepath.Join(volume.Name(), "program")).Run())
	})
}
